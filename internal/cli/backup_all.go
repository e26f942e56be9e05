package cli

import (
	"context"
	"fmt"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/admin/backup"
	"colod/internal/admin/daemon"
	"colod/internal/util/termsafe"
	"colod/internal/util/wiretext"
)

// How long, and how often, a regular backup is tried again after a refusal that passes by itself.
const (
	backupPatience = 4 * time.Hour
	backupRetry    = 30 * time.Second
)

// guestBackup is what colod backup --all has done with one guest.
type guestBackup struct {
	Pair    string         `json:"pair"`
	Result  *backup.Result `json:"result,omitempty"`
	Skipped string         `json:"skipped,omitempty"` // why
	Error   string         `json:"error,omitempty"`
}

// backupAll backs up each guest of this node, wherever it runs.
func (c *cli) backupAll(ctx context.Context, o backup.Options) error {
	st, err := c.fetchStatus(ctx, nil)
	if err != nil {
		return err
	}
	return c.backupEach(ctx, st.Pairs, o, func(api.PairStatus) string { return "" })
}

// backupEach backs up the guests for which skip gives no reason. One that fails does not keep the
// others from theirs.
func (c *cli) backupEach(ctx context.Context, pending []api.PairStatus, o backup.Options, skip func(api.PairStatus) string) error {
	all, failed := []guestBackup{}, 0
	for end := time.Now().Add(backupPatience); len(pending) > 0; {
		var again []api.PairStatus
		for _, p := range pending {
			o.Pair = p.Pair
			if now, err := c.fetchStatus(ctx, []string{p.Pair}); err == nil { // hours may have passed
				p = now.Pairs[0]
			}
			done, err := watchBackup(ctx, o, func(ctx context.Context, o backup.Options) (guestBackup, error) {
				return c.backupGuest(ctx, p, o, skip)
			})
			if time.Now().Before(end) && classifyRefusal(err) == api.CodeTemporary {
				fmt.Fprintf(c.err, "%s; colod tries again\n", termsafe.Line(err.Error()))
				again = append(again, p)
				continue
			}
			if done.Skipped == "" {
				c.reportBackup(ctx, o, done.Result, err)
			}
			if err != nil {
				done.Error = err.Error()
				failed++
			}
			c.showGuestBackup(done)
			all = append(all, done)
		}
		if pending = again; len(again) > 0 {
			select {
			case <-ctx.Done(): // the next round fails at once, and reports that
			case <-time.After(backupRetry):
			}
		}
	}
	if c.json {
		c.printJSON(all)
	}
	if failed > 0 {
		return &silentError{exitFailed}
	}
	return nil
}

func (c *cli) backupGuest(ctx context.Context, p api.PairStatus, o backup.Options, skip func(api.PairStatus) string) (done guestBackup, err error) {
	if p.State == pair.Stopped.String() && p.Speaker == "" {
		return guestBackup{Pair: p.Pair, Skipped: "it is shut down"}, nil
	}
	if done = (guestBackup{Pair: p.Pair, Skipped: skip(p)}); done.Skipped != "" {
		return done, nil
	}
	if done.Result, err = c.takeBackup(ctx, o); classifyRefusal(err) == api.CodeNoDisks {
		return guestBackup{Pair: p.Pair, Skipped: "it has no disks"}, nil
	}
	return done, err
}

// classifyRefusal returns the code of a backup's error. An older daemon sends only the text.
func classifyRefusal(err error) string {
	switch code := api.CodeOf(err); {
	case err == nil || code != "":
		return code
	case wiretext.IsNoDisks(err.Error()):
		return api.CodeNoDisks
	case wiretext.IsTemporary(err.Error()):
		return api.CodeTemporary
	}
	return ""
}

func (c *cli) showGuestBackup(g guestBackup) {
	switch {
	case c.json:
	case g.Error != "":
		fmt.Fprintf(c.err, "colod: %s\n", termsafe.Text(g.Error))
	case g.Skipped != "":
		fmt.Fprintf(c.out, "%s: skipped, because %s\n", safe(g.Pair), termsafe.Line(g.Skipped))
	default:
		c.showBackup(g.Result)
	}
}

// reportBackup tells this node how a regular backup has ended, also one that was interrupted.
func (c *cli) reportBackup(ctx context.Context, o backup.Options, res *backup.Result, failure error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), daemon.AnswerTimeout)
	defer cancel()
	outcome := api.BackupOutcome{Time: time.Now(), Path: o.To}
	if failure != nil {
		outcome.Error = termsafe.Cut(failure.Error(), 2000)
	} else {
		outcome.Path = res.Files[0].Path
	}
	if err := c.client().ReportBackup(ctx, o.Pair, outcome); err != nil && failure != nil {
		fmt.Fprintf(c.err, "no message is sent about this failure: %s\n", termsafe.Line(err.Error()))
	}
}
