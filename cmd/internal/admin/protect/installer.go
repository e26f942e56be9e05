package protect

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/pair"
	"colod/coordinator/witness/registry"
	"colod/internal/exitcode"
	"colod/internal/util/bounded"
)

// Time limits of the steps that an interruption does not end.
const (
	undoTimeout  = 15 * time.Minute
	startTimeout = 2 * time.Minute
)

// Installer puts a new VM on this host and on one other. It has the steps that colod protect and
// colod restore share, and the log of changes to undo if one of them fails.
type Installer struct {
	Options  *Options
	Reporter Reporter

	Name  string          // the VM's name
	Entry string          // the VM's entry, as an item of the list pairs of colod.yaml
	Other string          // the host that gets the secondary; set by FindHosts
	VMs   []registry.Pair // of the whole cluster; set by FindHosts

	undo    []func(context.Context) error
	isSent  bool      // this host may have got the entry
	started time.Time // when colod was first seen to run the VM
	// earlierFrames are the counters of the VM's taps before its start; see readTaps.
	earlierFrames map[int]uint64
}

// OnFailure adds a step to the undo log.
func (in *Installer) OnFailure(undo func(context.Context) error) { in.undo = append(in.undo, undo) }

// Undo runs the whole undo log backwards, even if ctx has ended.
func (in *Installer) Undo(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
	defer cancel()
	for _, undo := range slices.Backward(in.undo) {
		err = errors.Join(err, undo(ctx))
	}
	return err
}

func (in *Installer) reportStep(name, format string, a ...any) {
	in.Reporter.ShowStep(name, fmt.Sprintf(format, a...))
}

// FindHosts returns this host and the host that gets the secondary.
func (in *Installer) FindHosts(ctx context.Context) (self, other *api.ClusterNode, err error) {
	cl, err := in.Options.Daemon.FetchCluster(ctx)
	if err != nil {
		return nil, nil, err
	}
	in.VMs = cl.Pairs
	var names []string
	for i := range cl.Nodes {
		n := &cl.Nodes[i]
		switch {
		case n.Name == cl.Node:
			self = n
		case in.Options.With == n.Name || in.Options.With == "" && n.Up:
			other = n
			names = append(names, n.Name)
		}
	}
	switch {
	case self == nil:
		return nil, nil, fmt.Errorf("host %s is still starting: wait a few seconds", cl.Node)
	case len(names) > 1:
		return nil, nil, exitcode.UsageError(fmt.Errorf("which host gets the secondary? Name it: --with %s", strings.Join(names, ", or --with ")))
	case other == nil && in.Options.With != "":
		return nil, nil, exitcode.UsageError(fmt.Errorf("there is no host %s: see colod host list", in.Options.With))
	case other == nil || !other.Up:
		return nil, nil, fmt.Errorf("host %s is not connected to the other host: see colod host list", cl.Node)
	}
	in.Other = other.Name
	return self, other, nil
}

// maxNames bounds the search for a name of the files.
const maxNames = 100

// Describe finds a name that no file has on either host, because an image there may be all that is
// left of another VM. describe makes Entry with that name, and returns the CD images that are not
// to be copied. The result is the other host's check of the entry.
func (in *Installer) Describe(ctx context.Context, describe func(files string) (kept []string, err error)) (*api.SiteHost, error) {
	for i := 1; i <= maxNames; i++ {
		name := in.Name
		if i > 1 {
			name += fmt.Sprint("-", i)
		}
		if hasFiles(in.Options.To, name) {
			continue
		}
		kept, err := describe(name)
		if err != nil {
			return nil, err
		}
		there, err := in.sendEntry(ctx, api.SiteChange{Check: true, Here: true})
		if err != nil {
			return nil, err
		}
		if maps.DeleteFunc(there.Files, func(path string, has bool) bool { return !has || slices.Contains(kept, path) }); len(there.Files) == 0 {
			return there, nil
		}
	}
	return nil, fmt.Errorf("%s has the files of %d VMs with the name %s: choose another name", in.Options.To, maxNames, in.Name)
}

func hasFiles(dir, name string) bool {
	return slices.ContainsFunc([]string{".qcow2", "-vd?.qcow2", "-cdrom*.iso", "-own-cd?.iso", "-vars.fd"}, func(end string) bool {
		there, _ := filepath.Glob(filepath.Join(dir, name+end)) // the names of VMs are no patterns
		return len(there) > 0
	})
}

// formatMapping returns the entry as a mapping of its own, and not as an item of a list.
func (in *Installer) formatMapping() string { return strings.Replace(in.Entry, "  - ", "    ", 1) }

// sendEntry sends the entry with the flags of q, and returns the answer of the one host that they
// mean.
func (in *Installer) sendEntry(ctx context.Context, q api.SiteChange) (*api.SiteHost, error) {
	q.Pair, q.Entry = in.Name, in.formatMapping()
	answer, err := in.Options.Daemon.NewClient().ChangeSite(ctx, q)
	if err != nil {
		return nil, err
	}
	if len(answer.Hosts) != 1 {
		return nil, fmt.Errorf("colod has asked %d other hosts in place of one", len(answer.Hosts))
	}
	if there := answer.Hosts[0]; there.Unreached != "" {
		return nil, fmt.Errorf("host %s cannot get the entry, because %s", there.Node, there.Unreached)
	}
	answer.Hosts[0].Open = slices.DeleteFunc(answer.Hosts[0].Open, func(c api.ConfigChange) bool { return c.Pair != in.Name })
	return &answer.Hosts[0], nil
}

// GiveEntry gives the VM's entry to the other host, which then waits for the VM.
func (in *Installer) GiveEntry(ctx context.Context) error {
	in.reportStep("describe", "host %s gets the description", in.Other)
	in.OnFailure(in.TakeBack) // first, because an answer may be lost
	if err := in.applyEntry(ctx, api.SiteChange{}); err != nil {
		return err
	}
	return ctx.Err()
}

func (in *Installer) applyEntry(ctx context.Context, q api.SiteChange) error {
	host, err := in.sendEntry(context.WithoutCancel(ctx), q) // or the undo might come before it
	if err == nil && len(host.Open) > 0 {
		err = fmt.Errorf("host %s: %s", host.Node, host.Open[0].Reason)
	}
	return err
}

// TakeBack takes the VM from the site. colod refuses that for a VM that runs or is being started.
func (in *Installer) TakeBack(ctx context.Context) error {
	apiClient := in.Options.Daemon.NewClient()
	site, err := apiClient.Site(ctx)
	switch {
	case err != nil:
	case slices.Contains(site.Pairs, in.Name):
		_, err = apiClient.ChangeSite(ctx, api.SiteChange{Pair: in.Name, Remove: true})
	case site.Problem != "" && in.isSent: // the witness may have the entry
		err = errors.New(site.Problem)
	}
	if err != nil {
		return fmt.Errorf("take the VM from its hosts: %w", err)
	}
	return nil
}

// NeedsRestart reports whether this host's daemon is restarted for the new VM, which interrupts
// the protection of other VMs. Only a restart gives the service a directory that was added to
// its unit.
func (in *Installer) NeedsRestart() bool { return !vmimport.IsServiceDir(in.Options.To) }

// PrepareService restarts this host's daemon if the VM needs that.
func (in *Installer) PrepareService(ctx context.Context) error {
	if !in.NeedsRestart() {
		return nil
	}
	return client.Restart(ctx)
}

// AddHere gives this host its entry, so that colod starts the VM. After an error it may still do
// so, until TakeBack has succeeded.
func (in *Installer) AddHere(ctx context.Context) error {
	in.noteEarlierFrames()
	in.isSent = true
	return in.applyEntry(ctx, api.SiteChange{Here: true})
}

// FetchVM returns the status of the new VM. It fails if the daemon does not know the VM.
func (in *Installer) FetchVM(ctx context.Context) (*api.PairStatus, error) {
	st, err := in.Options.Daemon.FetchVMStatus(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	return &st.Pairs[0], nil
}

// AwaitVM waits until colod runs or has run the VM, and then clears the undo log. offSince is
// zero for a new VM.
func (in *Installer) AwaitVM(ctx context.Context, offSince time.Time) error {
	var last, refusal error
	asked := 0
	for end := time.Now().Add(startTimeout); time.Now().Before(end); {
		p, err := in.FetchVM(ctx)
		switch {
		case err != nil:
			last = err
		case in.CheckOn(p) != nil: // it has run between two requests, and must not be started again
			in.undo = nil
			return nil
		case p.VM != nil && slices.Contains([]string{"solo", "syncing", "protected", "checkpointing"}, p.State):
			in.undo, in.started = nil, time.Now()
			if offSince.IsZero() {
				in.reportStep("runs", "colod runs the VM")
			} else {
				in.reportStep("runs", "colod runs the VM, which was off for %s", time.Since(offSince).Round(time.Second))
			}
			return nil
		default:
			last = fmt.Errorf("colod does not start the VM: %s", p.Reason)
			if p.State != "stopped" && p.Loses == "" {
				break
			}
			// An earlier VM of this name may have been shut down. colod refuses the start until
			// it has read that record.
			if asked++; asked > 3 {
				if refusal != nil {
					return fmt.Errorf("%w (%w); if an earlier VM had this name, choose another one", last, refusal)
				}
				return last
			}
			// The notes of a deleted one are about other files than the new images.
			isNamesake := refusal != nil && slices.ContainsFunc(in.VMs, func(known registry.Pair) bool {
				return known.Name == in.Name && pair.IsDeleted(known.Record) && known.Record.Generation == p.Generation
			})
			if _, refusal = in.Options.Daemon.NewClient().Do(ctx, in.Name, pair.OpStart, api.OpRequest{On: true, Force: isNamesake}); refusal != nil {
				last = refusal
			}
		}
		if err := WaitForPoll(ctx); err != nil {
			return err
		}
	}
	return last
}

// WaitForPoll waits for the interval between two requests for the status, or until ctx ends.
func WaitForPoll(ctx context.Context) error { return bounded.Sleep(ctx, 500*time.Millisecond) }
