package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/site/hostapi"
	"colod/internal/util/termsafe"
)

// This file makes a command wait until its VM is no longer busy with something that is in the
// command's way. That can be another operation, a copy to the other host, a backup or a comparison
// of the disks. Package hostapi names these activities.

var (
	afterOperation = []string{hostapi.Operation}
	afterCopy      = []string{hostapi.Operation, hostapi.Copy}
	afterBackup    = []string{hostapi.Operation, hostapi.Copy, hostapi.Backup}
)

// obstacles are what each command waits for, beside a change of roles. shutdown and delete override
// whatever is under way, and reset, resume and set may be the cure for what hangs. migrate does not
// wait for a backup, because a backup may last for hours, and a nightly one is retried.
var obstacles = map[string][]string{
	"start": nil, "reset": nil, "resume": nil, "disk choose": nil,
	"pause": afterOperation, "reboot": afterOperation, "set": afterOperation, "disk add": afterOperation,
	"disk remove": afterOperation, "snapshot delete": afterOperation, "snapshot rollback": afterOperation, "restore": afterOperation,
	"protect": afterCopy, "checkpoint": afterCopy, "failover": afterCopy, "record": afterCopy, "release": afterCopy, "disk repair": afterCopy,
	"migrate": afterCopy, "disk resize": afterBackup, "backup": afterBackup, "snapshot create": afterBackup, "clone": afterBackup,
	"disk verify": {hostapi.Operation, hostapi.Copy, hostapi.Verify},
}

const waitPoll = 100 * time.Millisecond

// addWaiting makes the commands in obstacles wait for their VM before they run.
func addWaiting(c *cli, cmd *cobra.Command) {
	for _, below := range cmd.Commands() {
		addWaiting(c, below)
	}
	minded, waits := obstacles[strings.TrimPrefix(cmd.CommandPath(), "colod ")]
	if !waits {
		return
	}
	f, run := cmd.Flags(), cmd.RunE
	f.Bool("no-wait", false, "fail if a copy or another operation is in the way, instead of waiting for it")
	if f.Lookup("timeout") == nil {
		f.Duration("timeout", 4*time.Hour, "how long to wait for another operation")
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		// The --force of disk repair only answers a question.
		overrides := f.Changed("force") && cmd.CommandPath() != "colod disk repair"
		if overrides || f.Changed("check") || f.Changed("nightly") || f.Changed("all") {
			return run(cmd, args)
		}
		lookup, cancel := context.WithTimeout(cmd.Context(), findAskLimit(cmd))
		defer cancel()
		name, err := c.oneVM(lookup, args[:min(len(args), 1)])
		if err != nil && c.isContactLost.Load() && !f.Changed("keep") {
			return err
		} else if err != nil || strings.Contains(name, "=") { // the command explains what is wrong
			return run(cmd, args)
		}
		w := waiter{c, name, findAskLimit(cmd)}
		asked, err := w.await(cmd, minded)
		if err != nil && !f.Changed("keep") { // a regular backup sends a message about its refusal
			return fmt.Errorf("%s %s: %w; nothing was done", strings.TrimPrefix(cmd.CommandPath(), "colod "), name, err)
		}
		if asked {
			defer func() { _, _ = w.ask(cmd.Context(), hostapi.WaitRequest{Done: true}) }()
		}
		return run(cmd, args)
	}
}

// findAskLimit bounds a question before the command itself, which reports a daemon that hangs.
func findAskLimit(cmd *cobra.Command) time.Duration {
	limit, _ := cmd.Flags().GetDuration("timeout")
	return min(limit, client.AnswerTimeout)
}

// waiter waits for one VM.
type waiter struct {
	*cli
	vm        string
	askWithin time.Duration
}

// ask fails if the daemon does not answer, or does not know the VM.
func (w waiter) ask(ctx context.Context, q hostapi.WaitRequest) (busy string, err error) {
	ctx, cancel := context.WithTimeout(ctx, w.askWithin)
	defer cancel()
	var a hostapi.WaitAnswer
	err = w.daemon().Call(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(w.vm)+"/wait", q, &a)
	if err != nil && ctx.Err() != nil {
		return "", ctx.Err()
	}
	return a.Busy, err
}

// await returns when the command can begin. If the user has given --timeout, it bounds the wait,
// and the command gets only the time that is left. The default timeout does not count the time of a
// copy, because the daemon ends a copy that stalls.
func (w waiter) await(cmd *cobra.Command, minded []string) (asked bool, err error) {
	ctx, f, began := cmd.Context(), cmd.Flags(), time.Now()
	noWait, _ := f.GetBool("no-wait")
	limit, _ := f.GetDuration("timeout")
	every, format := 10*time.Second, "%s\n"
	if isTerminal(w.err) {
		every, format = time.Second, "\r%.79s\x1b[K"
	}
	var last string
	for due, shown := began.Add(time.Second), false; ; time.Sleep(waitPoll) {
		busy, unanswered := w.ask(ctx, hostapi.WaitRequest{For: minded})
		ok := unanswered == nil
		if errors.Is(unanswered, context.DeadlineExceeded) {
			busy = last // a late answer does not show that the obstacle has ended
		}
		last = busy
		if ok && busy == hostapi.Copying && !f.Changed("timeout") {
			began = time.Now()
		}
		isLate := time.Since(began) >= limit
		if shown && isTerminal(w.err) && (busy == "" || isLate) {
			fmt.Fprintf(w.err, format, "")
		}
		switch {
		case ctx.Err() != nil:
			return ok, errors.New("interrupted")
		case !ok && w.isContactLost.Load():
			return ok, api.ErrLostContact
		case busy == "" && f.Changed("timeout") && !isLate:
			return ok, f.Set("timeout", (limit - time.Since(began).Truncate(time.Second)).String())
		case busy == "":
			return ok, nil
		case noWait:
			return ok, errors.New(busy)
		case isLate:
			return ok, fmt.Errorf("%s, and that has not ended within %s (--timeout)", busy, limit)
		case !w.json && time.Now().After(due):
			if vm, err := w.fetchOverview(ctx, w.vm); err == nil && len(display.FormatCopies(&vm.Status)) > 0 {
				busy = display.FormatCopies(&vm.Status)[0]
			}
			fmt.Fprintf(w.err, format, termsafe.Line("waiting for "+w.vm+": "+busy))
			due, shown = time.Now().Add(every), true
		}
	}
}
