package backup

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/health/timeline"
	"colod/coordinator/pair"
	"colod/internal/util/bounded"
	"colod/internal/util/termsafe"
)

// This file runs the backups of one VM or of all, retries them, and reports their outcomes to the
// daemon. A regular backup is one with Options.Keep, such as the nightly one. It joins a series, a
// directory in which only the VM's newest backups are kept (series.go).

// How long, and how often, a regular backup is tried again after a temporary refusal.
const (
	backupPatience = 4 * time.Hour
	backupRetry    = 30 * time.Second
)

// Outcome is what colod backup --all has done with one VM.
type Outcome struct {
	VM      string  `json:"pair"`
	Result  *Result `json:"result,omitempty"`
	Skipped string  `json:"skipped,omitempty"` // why
	Error   string  `json:"error,omitempty"`
}

// Reporter shows what a [Runner] does.
type Reporter interface {
	// ShowProgress reports how far the image at path is.
	ShowProgress(path string, p api.BackupProgress)
	// EndProgress removes what ShowProgress has drawn.
	EndProgress()
	// ShowOutcome reports one VM of several.
	ShowOutcome(Outcome)
	// Warn reports a problem that ends nothing.
	Warn(text string)
}

// Runner makes the backups of this host's VMs, and reports the regular ones to its daemon.
type Runner struct {
	Daemon   client.Socket
	Reporter Reporter
}

// TakeOne backs up the VM that o names.
func (r *Runner) TakeOne(ctx context.Context, o Options) (*Result, error) {
	if _, err := r.Daemon.FetchStatus(ctx); err != nil && ctx.Err() == nil {
		return nil, err
	}
	res, err := r.take(ctx, o)
	if o.Keep > 0 {
		r.report(ctx, o, res, err)
	} else if err == nil { // whoever typed the command has seen a failure
		r.note(ctx, o, res, nil)
	}
	return res, err
}

func (r *Runner) take(ctx context.Context, o Options) (*Result, error) {
	watch := o.Progress
	o.Progress = func(path string, p api.BackupProgress) {
		if watch != nil {
			watch(path, p)
		}
		r.Reporter.ShowProgress(path, p)
	}
	res, err := Take(ctx, r.Daemon.NewClient(), o)
	r.Reporter.EndProgress()
	switch {
	case errors.Is(err, context.Canceled):
		return nil, fmt.Errorf("backup %s: interrupted; nothing is left of it", o.VM)
	case err != nil:
		return nil, client.MarkUnreachable(fmt.Errorf("backup %s: %w", o.VM, err))
	}
	return res, nil
}

// TakeAll backs up each VM of this host, wherever it runs. Each other VM of the site counts as
// failed, because its hosts give their disks only to a host that the VM lists. If the site's VMs
// cannot be listed, the last outcome is a failure that names no VM.
func (r *Runner) TakeAll(ctx context.Context, o Options) ([]Outcome, error) {
	st, err := r.Daemon.FetchStatus(ctx)
	if err != nil {
		return nil, err
	}
	var leftOut []Outcome
	if site, err := r.Daemon.FetchOverview(ctx); err != nil {
		leftOut = []Outcome{{Error: "backup --all: the site may have more VMs than this host: " + err.Error()}}
	} else {
		leftOut = listLeftOut(st, site)
	}
	all := r.takeEach(ctx, st.Pairs, o, func(api.PairStatus) string { return "" })
	for _, left := range leftOut {
		r.Reporter.ShowOutcome(left)
		all = append(all, left)
	}
	return all, nil
}

// listLeftOut returns a failure for each VM of the site that has disks, and that this host lacks.
func listLeftOut(own *api.NodeStatus, site *api.Overview) (all []Outcome) {
	for _, vm := range site.Guests {
		name := vm.Status.Pair
		hasNoDisks := vm.Machine != nil && len(vm.Machine.Disks) == 0
		if !hasNoDisks && !isUnused(vm.Status) && !slices.ContainsFunc(own.Pairs, func(p api.PairStatus) bool { return p.Pair == name }) {
			all = append(all, Outcome{VM: name, Error: fmt.Sprintf("backup %s: host %s is not a host of this VM: "+
				"back it up on one of its hosts, or first run colod host add %[2]s", name, own.Node)})
		}
	}
	return all
}

// isUnused reports whether a VM is deleted, or no host has run it.
func isUnused(p api.PairStatus) bool {
	return p.State == pair.Stopped.String() && p.Speaker == "" && p.StoppedOn == ""
}

// takeEach backs up the VMs for which skip gives no reason. A backup that fails does not prevent
// the others.
func (r *Runner) takeEach(ctx context.Context, pending []api.PairStatus, o Options, skip func(api.PairStatus) string) []Outcome {
	all := []Outcome{}
	o.skipUnchanged = filepath.Base(o.To) != requestedDir // whoever asks expects a backup
	for end := time.Now().Add(backupPatience); len(pending) > 0; {
		var again []api.PairStatus
		for _, p := range pending {
			o.VM = p.Pair
			if now, err := r.Daemon.FetchVMStatus(ctx, p.Pair); err == nil { // hours may have passed
				p = now.Pairs[0]
			}
			done, err := watchBackup(ctx, o, func(ctx context.Context, o Options) (Outcome, error) {
				return r.takeIfDue(ctx, p, o, skip)
			})
			isTemporary := api.CodeOf(err) == api.CodeTemporary || errors.Is(err, api.ErrLostContact)
			if time.Now().Before(end) && isTemporary {
				r.Reporter.Warn(err.Error() + "; colod tries again")
				again = append(again, p)
				continue
			}
			if done.Skipped == "" || done.Result != nil {
				r.report(ctx, o, done.Result, err)
			} else if !o.skipUnchanged { // only the events answer a request
				r.note(ctx, o, nil, errors.New(done.Skipped))
			}
			if done.Skipped != "" {
				done.Result = nil
			}
			if err != nil {
				done.Error = err.Error()
			}
			r.Reporter.ShowOutcome(done)
			all = append(all, done)
		}
		if pending = again; len(again) > 0 {
			_ = bounded.Sleep(ctx, backupRetry) // the next round fails at once, and reports that
		}
	}
	return all
}

func (r *Runner) takeIfDue(ctx context.Context, p api.PairStatus, o Options, skip func(api.PairStatus) string) (done Outcome, err error) {
	if isUnused(p) {
		return Outcome{VM: p.Pair, Skipped: "it is shut down"}, nil
	}
	if done = (Outcome{VM: p.Pair, Skipped: skip(p)}); done.Skipped != "" {
		return done, nil
	}
	done.Result, err = r.take(ctx, o)
	switch code := api.CodeOf(err); {
	case code == api.CodeNoDisks:
		return Outcome{VM: p.Pair, Skipped: "it has no disks"}, nil
	case code == api.CodeTemporary && r.isStoppedElsewhere(ctx, p.Pair):
		// That host is off, which is not worth hours of attempts.
		return Outcome{VM: p.Pair, Skipped: fmt.Sprintf("it is shut down, and the host that ran it last does not offer its disks (%v)", err)}, nil
	case err == nil && done.Result.unchanged:
		done.Skipped = "it is shut down, and has not changed since its backup " + filepath.Dir(done.Result.Files[0].Path)
	}
	return done, err
}

func (r *Runner) isStoppedElsewhere(ctx context.Context, name string) bool {
	st, err := r.Daemon.FetchVMStatus(ctx, name)
	return err == nil && st.Pairs[0].StoppedOn != "" && st.Pairs[0].StoppedOn != st.Node
}

// report tells this host how a regular backup has ended, also one that was interrupted.
func (r *Runner) report(ctx context.Context, o Options, res *Result, failure error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), client.AnswerTimeout)
	defer cancel()
	defer r.note(ctx, o, res, failure)
	if filepath.Base(o.To) == requestedDir { // the alerts are about the nightly backups
		return
	}
	outcome := api.BackupOutcome{Time: time.Now(), Path: o.To}
	if failure != nil {
		outcome.Error = termsafe.Cut(failure.Error(), 2000)
	} else {
		outcome.Path = res.Files[0].Path
	}
	if err := r.Daemon.NewClient().ReportBackup(ctx, o.VM, outcome); err != nil && failure != nil {
		r.Reporter.Warn("no message is sent about this failure: " + err.Error())
	}
}

// note puts the end of a backup into the events. The backup counts also if that fails.
func (r *Runner) note(ctx context.Context, o Options, res *Result, failure error) {
	n := timeline.BackupNote{Path: o.To}
	switch {
	case failure != nil:
		n.Error = termsafe.Cut(failure.Error(), 2000)
	case res.unchanged:
		return
	default:
		n.Path = makeAbsolute(res.Files[0].Path)
		for _, dir := range res.Deleted[:min(len(res.Deleted), 50)] {
			n.Pruned = append(n.Pruned, makeAbsolute(dir))
		}
	}
	_ = r.Daemon.Call(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(o.VM)+"/backup/note", n, &struct{}{})
}
