package trial

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"colod/deploy/lab/workload/client"
)

// This file measures what protection adds to the response time of the trial's VM, and words the
// trial's verdict. A run is one trial in progress (trial.go). Its look asks the hosts for their
// state, which also keeps them from ending the trial.

// Cost is the median response time of one kind of request, without and with protection.
type Cost struct {
	Name          string  `json:"name"`
	What          string  `json:"what"`
	UnprotectedMS float64 `json:"unprotected_ms"`
	ProtectedMS   float64 `json:"protected_ms"`
}

// probe is a kind of request. Only the last of its requests is timed. The time of day differs
// between the copies.
type probe struct {
	name, what string
	requests   []string
}

var probes = []probe{
	{"equal", "a response on which the copies agree", []string{"GET /static/1k"}},
	{"differing", "one that differs", []string{"GET /time"}},
	{"changes-memory", "one that differs and changes 8 MiB", []string{"GET /touch?write"}},
	{"reads-memory", "one that reads 32 MiB after a checkpoint", []string{"GET /time", "GET /touch"}},
	{"disk-write", "one that waits for a synced disk write", []string{"POST /blocks/vda/scattered?set=1m&places=16&count=1&jobs=1"}},
}

// newWebClient returns a client that sends each request to the VM at target.
func newWebClient(target string) *http.Client {
	return &http.Client{Timeout: client.Stretch(40 * time.Second), Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(target, "80"))
		},
	}}
}

// timeProbes returns the median of each probe in ms.
func (r *run) timeProbes(ctx context.Context, target string) (medians []float64, err error) {
	web := newWebClient(target)
	defer web.CloseIdleConnections()
	for _, p := range probes {
		var times []float64
		for began := time.Now(); len(times) < 3 || len(times) < 31 && time.Since(began) < 2*time.Second; {
			ms, err := p.ask(ctx, web)
			if err != nil {
				return nil, fmt.Errorf("measure %s: %w", p.name, err)
			}
			times = append(times, ms)
			if time.Since(r.looked) > trialPoll {
				if _, err := r.look(ctx, false); err != nil {
					return nil, err
				}
			}
		}
		slices.Sort(times)
		medians = append(medians, times[len(times)/2])
	}
	return medians, nil
}

func (p probe) ask(ctx context.Context, web *http.Client) (ms float64, err error) {
	for _, line := range p.requests {
		method, path, _ := strings.Cut(line, " ")
		req, err := http.NewRequestWithContext(ctx, method, "http://vm"+path, nil)
		if err != nil {
			return 0, err
		}
		began := time.Now()
		resp, err := web.Do(req)
		if err != nil {
			return 0, err
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		switch {
		case err != nil:
			return 0, err
		case resp.StatusCode != http.StatusOK:
			return 0, fmt.Errorf("the VM answers %.200q", body)
		}
		ms = float64(time.Since(began).Microseconds()) / 1000
	}
	return ms, nil
}

func listCosts(unprotected, protected []float64) (all []Cost) {
	for i, p := range probes {
		all = append(all, Cost{p.name, p.what, unprotected[i], protected[i]})
	}
	return all
}

// formatVerdict sums a report up in plain words.
func formatVerdict(r *Report) string {
	switch {
	case bad(r.Obstacles):
		return "Do not rely on these hosts yet. Fix the problems marked BAD, and repeat the trial."
	case !r.OK:
		return "The trial was not finished, so it is not known whether these hosts can protect a VM."
	}
	text := "These hosts can protect a VM: no connection broke, and no byte was wrong."
	if f := &r.Figures; len(f.Costs) > 1 {
		equal, differing := f.Costs[0], f.Costs[1]
		text += fmt.Sprintf("\nThe loss of a host makes clients wait about %.1f s.\nProtection adds %.1f ms to a response, and %.1f ms if the copies differ."+
			"\nA client whose responses all differ gets about %.0f per second.",
			f.SilenceMS/1000, max(0, equal.ProtectedMS-equal.UnprotectedMS), max(0, differing.ProtectedMS-differing.UnprotectedMS), 1000/differing.ProtectedMS)
		if f.Memory != nil {
			text += fmt.Sprintf("\nWith %d MiB more memory in use, a takeover took %.0f ms instead of %.0f ms.",
				f.Memory.FilledBytes>>20, f.TakeoverMS[len(f.TakeoverMS)-1], f.TakeoverMS[0])
		} else {
			text += "\nA VM that uses much memory waits longer. To measure that, add --memory, such as --memory 8G."
		}
	}
	return text
}
