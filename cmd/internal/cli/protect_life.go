package cli

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"colod/cmd/internal/admin/protect"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
)

// This file has the last step of colod protect and colod create. It waits for a sign of life, which
// is a network frame from the new VM. protectReporter (protect_output.go) prints the steps, and
// protect.Installer has put the VM on its hosts.

// awaitNewVM waits until a VM that has just started is protected, and briefly for a sign of life.
// Then it says what it saw. The timeout is that of the whole wait; 0 is none.
func (r *protectReporter) awaitNewVM(ctx context.Context, in *protect.Installer, timeout time.Duration) error {
	began := time.Now()
	p, err := r.followProtection(ctx, in, timeout)
	if err != nil {
		return err
	}
	isWaiting := func() bool {
		return in.CountFrames(p) == 0 && !in.IsWatchOver() && (timeout == 0 || time.Since(began) < timeout)
	}
	if isWaiting() {
		r.ShowStep("boot", fmt.Sprintf("waiting for the VM's first network frame, for %s at most", protect.LifeTimeout))
	}
	for isWaiting() {
		if err := protect.WaitForPoll(ctx); err != nil {
			return unfinished(err, "protect "+in.Name, timeout)
		}
		if now, err := in.FetchVM(ctx); err == nil {
			p = now
		} else if errors.Is(err, api.ErrLostContact) {
			return unfinished(err, "protect "+in.Name, timeout)
		}
		if err := in.CheckOn(p); err != nil {
			return err
		}
	}
	if !p.Protected() { // it has lost its secondary meanwhile
		if p, err = r.followProtection(ctx, in, timeout); err != nil {
			return err
		}
	}
	return r.showLife(ctx, in, p)
}

// showLife prints where the VM runs, and what it has shown of itself. In JSON, the status comes
// last.
func (r *protectReporter) showLife(ctx context.Context, in *protect.Installer, p *api.PairStatus) error {
	ctx, cancel := context.WithTimeout(ctx, client.AnswerTimeout)
	defer cancel()
	life := in.DescribeLife(ctx, p)
	if r.json {
		r.printLine(map[string]any{
			"step": "life", "what": strings.Join(formatLife(in.Name, life), " "), "alive": life.Frames > 0, "frames": life.Frames,
			"addresses": append([]string{}, life.Addresses...), "console": life.Console,
		})
		return r.showOutcome(pair.OpProtect, p)
	}
	if err := r.showOutcome(pair.OpProtect, p); err != nil {
		return err
	}
	_, err := fmt.Fprintln(r.out, strings.Join(formatLife(in.Name, life), "\n"))
	return err
}

// formatLife returns the sentences that say what a new VM has shown.
func formatLife(name string, life protect.Life) (lines []string) {
	switch {
	case len(life.Addresses) > 0:
		lines = append(lines, "It is on the network, with the address "+termsafe.Line(strings.Join(life.Addresses, " and "))+".")
	case life.Frames > 0:
		lines = append(lines, "It has sent its first network frames.")
	default:
		lines = append(lines, fmt.Sprintf("It has shown no sign of life: it has sent nothing to the network in %s. "+
			"It may still be booting, wait for a key, or hang.", life.Watched.Round(time.Second)))
	}
	if life.Console != "" {
		lines = append(lines, "The last line on its console is: "+termsafe.Line(life.Console))
	}
	if len(life.Addresses) > 0 {
		return lines
	}
	look := "To look at it, run colod console " + name
	if life.HasScreen {
		look += " for its console, or colod vnc " + name + " for its screen"
	}
	return append(lines, look+".")
}
