package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"colod/cmd/internal/admin/protect"
	"colod/cmd/internal/admin/vmimport"
	"colod/cmd/internal/cli/display"
	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
	"colod/internal/util/usertext"
)

// protectReporter shows the steps of colod protect, as text or as a stream of JSON objects.
type protectReporter struct {
	*cli
	bar *progress
}

func (r *protectReporter) ShowStep(name, text string) {
	text = termsafe.Line(text)
	if r.json {
		r.printLine(map[string]any{"step": name, "what": text})
		return
	}
	fmt.Fprintln(r.err, text)
}

func (r *protectReporter) ShowCopy(d vmimport.Disk, share float64) {
	if r.json {
		r.printProgressLine(map[string]any{"step": "copy", "doing": d.Doing, "source": d.Title(), "done": int64(share * float64(d.Size)), "total": d.Size})
		return
	}
	r.bar.show(d.Doing+" "+d.Title(), share, d.Size)
}

func (r *protectReporter) EndCopy() { r.bar.end() }

// printLine writes one object of the JSON stream.
func (r *protectReporter) printLine(object any) { _ = json.NewEncoder(r.out).Encode(object) }

// printProgressLine is printLine at most once per second.
func (r *protectReporter) printProgressLine(object any) {
	if time.Since(r.bar.shown) >= time.Second {
		r.bar.shown = time.Now()
		r.printLine(object)
	}
}

// showPlan prints what the job will do.
func (r *protectReporter) showPlan(job *protect.Job) {
	if r.json {
		r.printLine(map[string]any{"step": "plan", "pair": job.Name, "config": job.Entry, "differs": append([]string{}, job.Machine.Differs...), "bytes": job.CopyBytes,
			"off_seconds": int(job.Downtime.Seconds()), "other": job.Other, "problems": append([]string{}, job.Problems...),
			"notes": append([]string{}, job.Notes...)})
		return
	}
	w, first := r.out, "Both hosts get the description of the VM."
	if job.NeedsRestart() {
		first += " colod is restarted for the directory of the images: other VMs keep running, and are unprotected until they are copied again."
	}
	fmt.Fprintf(w, "%s becomes VM %s.\n\nWhat changes for the VM:\n", termsafe.Line(job.Source.String()), job.Name)
	for _, d := range job.Machine.Differs {
		fmt.Fprintf(w, "  - %s\n", termsafe.Line(d))
	}
	fmt.Fprintf(w, `
What happens:
  - %s
  - The VM is off for about %s: it is shut down, %s are copied to %s, and colod starts it. The old disks stay.
  - colod copies the VM to host %s while it runs. Then it is protected.
If something fails before colod runs the VM, the old VM is started again.
`, first, job.Downtime.Round(10*time.Second), usertext.FormatSize(uint64(job.CopyBytes)), job.Options.To, job.Other)
	if len(job.Notes) > 0 {
		fmt.Fprintf(w, "\nWhat is left to you:\n")
	}
	for _, note := range job.Notes {
		fmt.Fprintf(w, "  - %s\n", termsafe.Line(note))
	}
}

// awaitProtection waits until the VM is protected, and says where it runs.
func (r *protectReporter) awaitProtection(ctx context.Context, in *protect.Installer, timeout time.Duration) error {
	p, err := r.followProtection(ctx, in, timeout)
	if err != nil {
		return err
	}
	return r.showOutcome(pair.OpProtect, p)
}

// followProtection shows the progress until the VM is protected, or off. A timeout of 0 is none.
func (r *protectReporter) followProtection(ctx context.Context, in *protect.Installer, timeout time.Duration) (*api.PairStatus, error) {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	clear := ""
	if isTerminal(r.err) && !r.json {
		clear = "\r\x1b[K"
	}
	defer fmt.Fprint(r.err, clear)
	shown := ""
	for {
		p, err := in.FetchVM(ctx)
		if err == nil && p.Protected() {
			return p, nil
		} else if errors.Is(err, api.ErrLostContact) {
			return nil, unfinished(err, "protect "+in.Name, timeout)
		}
		if err == nil {
			if err := in.CheckOn(p); err != nil {
				return nil, err
			}
			switch text := strings.Join(append([]string{pair.Word(p.State) + ": " + p.Reason}, display.FormatCopies(p)...), "; "); {
			case r.json:
				r.printProgressLine(map[string]any{"step": "protect", "state": p.State, "reason": p.Reason, "disks": p.Disks, "memory": p.Memory})
			case clear != "":
				fmt.Fprint(r.err, clear, termsafe.Line(text))
			case p.State != shown:
				fmt.Fprintln(r.err, termsafe.Line(text))
			}
			shown = p.State
		}
		if err := protect.WaitForPoll(ctx); err != nil {
			return nil, unfinished(err, "protect "+in.Name, timeout)
		}
	}
}
