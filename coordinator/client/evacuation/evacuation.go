// Package evacuation empties a host for maintenance (colod host drain), brings its VMs back
// afterwards (colod host resume), and removes a host from the site. It works through the daemon's
// API. Each move is an ordinary switchover or migration, so a failure leaves the VM running where
// it was.
package evacuation

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/pair"
	"colod/coordinator/site/hostapi"
	"colod/internal/exitcode"
	"colod/internal/util/bounded"
)

// A drained host takes no copy of a VM. The daemon stores that state, with the VMs that are to
// return (hostapi.DrainState). A spare is a host that may run the secondary of a VM that does not
// list it. turn.go has the waits for other operations.

const pollEvery = 250 * time.Millisecond

// Patience is how long a refused step is retried. After a move or a start of colod, a host needs a
// moment until it is ready for a secondary. Tests change it.
var Patience = 30 * time.Second

// Result is what a drain or a resume has done.
type Result struct {
	Host        string   `json:"host"`
	Drained     bool     `json:"drained"`
	Moved       []string `json:"moved"`
	Unprotected []string `json:"unprotected"`
	Off         []string `json:"off"`               // VMs that are shut down
	Unsaved     string   `json:"unsaved,omitempty"` // see hostapi.DrainState
}

// Job is one drain or one resume of the daemon's own host.
type Job struct {
	Result
	daemon client.Socket
	show   func(step string)
	state  hostapi.DrainState
}

// NewJob returns a job that reports its steps to show.
func NewJob(d client.Socket, host string, show func(step string)) *Job {
	return &Job{daemon: d, show: show, Host: host, Moved: []string{}, Unprotected: []string{}, Off: []string{}}
}

// Drain moves the primaries to other hosts, and ends the secondaries on this host. If it fails, the
// host accepts VMs as it did before.
func (j *Job) Drain(ctx context.Context) error {
	end, err := j.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	wasDrained := j.state.Drained
	primaries, err := j.prepare(ctx)
	if err != nil {
		return fmt.Errorf("%w; nothing was moved", explainEnd(ctx, err))
	}
	if err = j.empty(ctx, primaries); err == nil {
		j.Drained = true
		return j.summarize(ctx)
	}
	err = explainEnd(ctx, err)
	j.state.Drained = wasDrained
	if undo := j.store(context.WithoutCancel(ctx)); undo != nil || wasDrained {
		return errors.Join(fmt.Errorf("%w; this host is not empty, and may refuse VMs until you run colod host resume", err), undo)
	}
	return fmt.Errorf("%w; this host is not drained, and colod host resume brings back any VM that has moved", err)
}

// prepare notes which primaries and secondaries run on this host, and makes sure that each primary
// has a secondary to move to. It returns the VMs to move.
func (j *Job) prepare(ctx context.Context) (primaries []string, err error) {
	st, err := j.awaitVMs(ctx, false)
	if err != nil {
		return nil, err
	}
	for _, p := range st.Pairs {
		switch {
		case p.Problem != "":
			return nil, fmt.Errorf("%s: %s", p.Pair, p.Problem)
		case p.Role == pair.Secondary.String():
			j.state.Secondaries = addName(j.state.Secondaries, p.Pair)
		case p.Role != pair.Primary.String():
		case p.Paused || p.Halted != "":
			return nil, fmt.Errorf("%s is paused, and cannot be moved: resume it or shut it down first", p.Pair)
		default:
			primaries = append(primaries, p.Pair)
			j.state.Primaries = addName(j.state.Primaries, p.Pair)
		}
	}
	for _, name := range primaries {
		if err := j.protect(ctx, name, 0); err != nil {
			return nil, fmt.Errorf("%s has no copy on another host, and would go down with this one (%w). Fix that, or shut it down first", name, err)
		}
	}
	return primaries, nil
}

// empty marks the host as drained, switches the primaries over, and waits until no copy of a VM is
// left on the host.
func (j *Job) empty(ctx context.Context, primaries []string) error {
	j.state.Drained = true
	if err := j.store(ctx); err != nil {
		return err
	}
	for _, name := range primaries {
		j.show("moving " + name)
		if _, err := j.daemon.NewClient().Do(ctx, name, pair.OpSwitchover, api.OpRequest{}); err != nil {
			return fmt.Errorf("move %s: %w", name, err)
		}
		j.Moved = append(j.Moved, name)
	}
	return retry(ctx, Patience, func() error {
		st, err := j.daemon.FetchStatus(ctx)
		if err != nil {
			return err
		}
		if slices.ContainsFunc(st.Pairs, func(p api.PairStatus) bool { return p.Role == pair.Secondary.String() }) {
			if err := j.store(ctx); err != nil { // ends the secondaries, now that no VM runs here
				return err
			}
		}
		for _, p := range st.Pairs {
			hasCopyHere := p.Role != pair.NoRole.String() || p.VM != nil
			if hasCopyHere || p.Speaker == j.Host && p.State != pair.Stopped.String() {
				return fmt.Errorf("%s is still on this host: %s", p.Pair, p.Reason)
			}
		}
		return nil
	})
}

// Resume lets the host accept VMs again, moves its VMs back, and waits until they are protected.
// The host remembers each VM until that VM is done, so a second run continues the first.
func (j *Job) Resume(ctx context.Context) error {
	end, err := j.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	j.state.Drained = false
	if err := j.store(ctx); err != nil {
		return err
	}
	var errs []error
	var left hostapi.DrainState
	for _, name := range j.state.Primaries {
		if err := j.moveBack(ctx, name); err != nil {
			errs, left.Primaries = append(errs, fmt.Errorf("move %s back: %w", name, err)), append(left.Primaries, name)
		} else {
			j.state.Secondaries = addName(j.state.Secondaries, name)
		}
	}
	for _, name := range j.state.Secondaries {
		if err := j.protect(ctx, name, Patience); err != nil {
			errs, left.Secondaries = append(errs, fmt.Errorf("protect %s: %w", name, err)), append(left.Secondaries, name)
		}
	}
	j.state = left
	if err := errors.Join(append(errs, j.store(context.WithoutCancel(ctx)))...); err != nil {
		return fmt.Errorf("%w; this host takes VMs again, and another colod host resume does the rest", explainEnd(ctx, err))
	}
	return j.summarize(ctx)
}

func (j *Job) moveBack(ctx context.Context, name string) error {
	isBack := func(p *api.PairStatus) bool { return p.Node == j.Host && p.Role == pair.Primary.String() }
	asked := false
	err := j.requestUntil(ctx, name, Patience, isBack, func() error {
		if !asked {
			j.show("moving " + name + " back")
		}
		asked = true
		_, err := j.daemon.NewClient().Do(ctx, name, pair.OpMigrate, api.OpRequest{Target: j.Host, Role: pair.Primary.String()})
		return err
	})
	if err == nil && asked {
		j.Moved = append(j.Moved, name)
	}
	return err
}

func (j *Job) protect(ctx context.Context, name string, patience time.Duration) error {
	return j.requestUntil(ctx, name, patience, isProtected, func() error {
		_, err := j.daemon.NewClient().Do(ctx, name, pair.OpProtect, api.OpRequest{})
		return err
	})
}

// requestUntil repeats a request until the VM's status is as wanted, or the VM is off or deleted.
// It waits for as long as the VM is being copied, or is about to be copied. Otherwise it gives up
// after patience.
func (j *Job) requestUntil(ctx context.Context, name string, patience time.Duration, wanted func(*api.PairStatus) bool, request func() error) error {
	var copyShown time.Time
	return retry(ctx, patience, func() error {
		for {
			st, err := j.daemon.FetchStatus(ctx)
			if err != nil {
				return err
			}
			i := slices.IndexFunc(st.Pairs, func(p api.PairStatus) bool { return p.Pair == name })
			if i < 0 { // a spare forgets a VM that has left it
				if st, err = j.daemon.FindVMStatus(ctx, name); err == nil {
					i = 0
				} else if !client.IsDeleted(err) {
					return fmt.Errorf("%w; run the command again when all hosts answer", err)
				}
			}
			if i < 0 || st.Pairs[i].State == pair.Stopped.String() || wanted(&st.Pairs[i]) {
				return nil
			}
			p := &st.Pairs[i]
			isCopied := p.State == pair.Syncing.String() || p.Peer.State == pair.Syncing.String()
			switch busy := j.explainBusy(ctx, name, hostapi.Copy); {
			case !p.Peer.Up || !isCopied && busy == "":
				return request()
			case !isCopied && busy != hostapi.Copying: // only a copy is waited for without a limit
				return errors.New(busy)
			}
			if time.Since(copyShown) > 30*time.Second {
				copyShown = time.Now()
				j.show("waiting until " + name + " is copied; colod status shows the progress")
			}
			if err := bounded.Sleep(ctx, pollEvery); err != nil {
				return err
			}
		}
	})
}

// isProtected reports whether a VM is protected, also if its primary and its secondary are both on
// other hosts.
func isProtected(p *api.PairStatus) bool {
	return p.Protected() || p.State == pair.Ready.String() && p.Standby != "" && p.Standby != p.Node
}

// summarize lists in the Result which VMs are off, and which are unprotected.
func (j *Job) summarize(ctx context.Context) error {
	st, err := j.awaitVMs(ctx, !j.Drained)
	if err != nil {
		return explainEnd(ctx, err)
	}
	for _, p := range st.Pairs {
		if p.StoppedOn != "" {
			j.Off = append(j.Off, p.Pair)
		} else if p.State != pair.Stopped.String() && !isProtected(&p) {
			j.Unprotected = append(j.Unprotected, p.Pair)
		}
	}
	return nil
}

// begin waits for the job's turn, and loads the host's state.
func (j *Job) begin(ctx context.Context) (end func(), err error) {
	if end, err = j.awaitTurn(ctx); err != nil {
		return nil, err
	}
	if err = j.daemon.Call(ctx, http.MethodGet, hostapi.DrainRoute, nil, &j.state); err != nil {
		end()
	}
	return end, err
}

// store sends the drain state to the daemon, which saves and applies it.
func (j *Job) store(ctx context.Context) error {
	var answer hostapi.DrainState
	err := j.daemon.Call(ctx, http.MethodPost, hostapi.DrainRoute, j.state, &answer)
	j.Unsaved = answer.Unsaved
	return err
}

// retry repeats step until it succeeds, or the daemon goes silent. patience counts from its first
// failure.
func retry(ctx context.Context, patience time.Duration, step func() error) error {
	err := step()
	for end := time.Now().Add(patience); err != nil && time.Now().Before(end); {
		if errors.Is(err, api.ErrLostContact) || bounded.Sleep(ctx, pollEvery) != nil {
			break
		}
		err = step()
	}
	return err
}

// explainEnd returns a message for people in place of err, if ctx was cancelled or has timed out.
func explainEnd(ctx context.Context, err error) error {
	switch ctx.Err() {
	case context.Canceled:
		return exitcode.ErrInterrupted
	case context.DeadlineExceeded:
		return errors.New("it has not finished within --timeout")
	}
	return err
}

func addName(names []string, name string) []string {
	if slices.Contains(names, name) {
		return names
	}
	return append(names, name)
}
