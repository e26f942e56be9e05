package protect

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/registry"
	"colod/internal/admin/configfile"
	"colod/internal/admin/daemon"
	"colod/internal/admin/exitcode"
	"colod/internal/admin/remote"
	"colod/internal/admin/vmimport"
)

// Time limits of the steps that an interruption does not end.
const (
	undoTimeout  = 15 * time.Minute
	startTimeout = 2 * time.Minute
)

// Installer puts a new pair on this host and on one other. It has the steps that colod protect and
// colod restore share, and the log of changes to undo if one of them fails.
type Installer struct {
	Options  *Options
	Reporter Reporter

	Name  string          // of the pair
	Entry string          // for the list pairs of colod.yaml
	Other *remote.Host    // gets the secondary
	Pairs []registry.Pair // of the whole cluster; set by FindNodes

	replaceFlag string // for colod config add on the other host
	undo        []func(context.Context) error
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

// FindNodes returns this node and the node that gets the secondary.
func (in *Installer) FindNodes(ctx context.Context) (self, other *api.ClusterNode, err error) {
	cl, err := in.Options.Daemon.FetchCluster(ctx)
	if err != nil {
		return nil, nil, err
	}
	in.Pairs = cl.Pairs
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
	return self, other, nil
}

// CheckOther asks the other host whether it can run the pair. An earlier attempt that a power cut
// ended may have left a pair of this name there. That pair will be replaced if its guest never ran.
func (in *Installer) CheckOther(ctx context.Context, entry string) (*configfile.Change, error) {
	there, err := in.Other.ChangeConfig(ctx, entry, "add --check")
	if err == nil || slices.ContainsFunc(in.Pairs, func(p registry.Pair) bool { return p.Name == in.Name && p.Record.Exists() }) {
		return there, err
	}
	replace := " --replace " + remote.QuoteWord(in.Name)
	if there, bad := in.Other.ChangeConfig(ctx, entry, "add --check"+replace); bad == nil {
		in.replaceFlag = replace
		return there, nil
	}
	return nil, err
}

// ConfigureOther copies the CD images to the other host, adds the pair to its configuration, and
// applies it there. That node then waits for the guest.
func (in *Installer) ConfigureOther(ctx context.Context, cdroms []vmimport.Disk) error {
	in.reportStep("describe", "host %s gets the description", in.Other.Node)
	for _, d := range cdroms {
		cd, err := d.OpenCD(ctx)
		if err != nil {
			return err
		}
		err = in.Other.CopyFile(ctx, cd, d.Path)
		cd.Close()
		if err != nil {
			return err
		}
	}
	in.OnFailure(func(ctx context.Context) error {
		if _, err := in.Other.ChangeConfig(ctx, "", "remove "+remote.QuoteWord(in.Name)); err != nil {
			return fmt.Errorf("take the VM out of the configuration: %w", err)
		}
		return in.applyOnOther(ctx)
	})
	if _, err := in.Other.ChangeConfig(ctx, in.Entry, "add"+in.replaceFlag); err != nil {
		in.undo = nil // it was not added
		return err
	}
	return in.applyOnOther(ctx)
}

// NeedsRestart reports whether the daemons are restarted for the new pair, which interrupts the protection
// of other guests. Only a restart gives the service a directory that was added to its unit.
func (in *Installer) NeedsRestart() bool { return !vmimport.IsServiceDir(in.Options.To) }

// ApplyConfig makes the daemon of this host use its configuration file.
func (in *Installer) ApplyConfig(ctx context.Context) error {
	return in.apply(ctx, "this host", daemon.Reload, daemon.Restart, in.Options.Daemon.NewClient().Reload)
}

func (in *Installer) applyOnOther(ctx context.Context) error {
	return in.apply(ctx, "host "+in.Other.Node, in.Other.ReloadDaemon, in.Other.RestartDaemon, in.Other.ListChanges)
}

// apply restarts a daemon that cannot reload the pair, such as one of an earlier release. A reload also fails for
// a conflict of another guest, which is no reason to take the protection from all.
func (in *Installer) apply(ctx context.Context, where string, reload, restart func(context.Context) error, list func(context.Context) (*api.ReloadAnswer, error)) error {
	if !in.NeedsRestart() {
		if err := reload(ctx); err == nil || ctx.Err() != nil {
			return err
		}
		if left, err := list(ctx); err == nil && !slices.ContainsFunc(left.Changes, func(c api.ConfigChange) bool { return c.Pair == in.Name && !c.Applied }) {
			return nil
		}
		in.reportStep("describe", "colod on %s cannot reload its file, and is restarted: other VMs are unprotected until they are copied again", where)
	}
	return restart(ctx)
}

// FetchPair returns the status of the new pair. It fails if the daemon does not know the pair.
func (in *Installer) FetchPair(ctx context.Context) (*api.PairStatus, error) {
	st, err := in.Options.Daemon.FetchPairStatus(ctx, in.Name)
	if err != nil {
		return nil, err
	}
	return &st.Pairs[0], nil
}

// AwaitGuest waits until colod runs the guest, and then clears the undo log.
func (in *Installer) AwaitGuest(ctx context.Context, offSince time.Time) error {
	var last, refusal error
	asked := 0
	for end := time.Now().Add(startTimeout); time.Now().Before(end); {
		p, err := in.FetchPair(ctx)
		switch {
		case err != nil:
			last = err
		case p.VM != nil && slices.Contains([]string{"solo", "syncing", "protected", "checkpointing"}, p.State):
			in.undo = nil
			in.reportStep("runs", "colod runs the VM, which was off for %s", time.Since(offSince).Round(time.Second))
			return nil
		default:
			last = fmt.Errorf("colod does not start the VM: %s", p.Reason)
			if p.State != "stopped" && p.Loses == "" {
				break
			}
			// An earlier pair of this name may have been shut down. colod refuses the start until it
			// has read that record.
			if asked++; asked > 3 {
				if refusal != nil {
					return fmt.Errorf("%w (%w); if an earlier VM had this name, choose another one with --name", last, refusal)
				}
				return last
			}
			if _, refusal = in.Options.Daemon.NewClient().Do(ctx, in.Name, pair.OpStart, api.OpRequest{On: true}); refusal != nil {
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
func WaitForPoll(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(500 * time.Millisecond):
		return nil
	}
}
