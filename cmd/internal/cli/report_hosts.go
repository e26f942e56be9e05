package cli

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/url"
	"slices"
	"time"

	"colod/compare/report"
	"colod/coordinator/api"
	"colod/coordinator/site/hostapi"
	"colod/internal/util/termsafe"
)

// This file collects a VM's reports of divergences, and its records of checkpoints, from all of its
// hosts for colod report. Each host has only those of its time as the primary.

// listHosts returns the hosts of a VM, this one first.
func listHosts(vm *api.PairStatus) []string {
	hosts := []string{vm.Node}
	for _, p := range vm.Peers {
		hosts = append(hosts, p.Node)
	}
	return hosts
}

// findRoute returns where a host's routes for a VM begin.
func findRoute(vm *api.PairStatus, host string) string {
	if host == vm.Node {
		return "/v1/pairs/" + url.PathEscape(vm.Pair)
	}
	return hostapi.Route(host) + "/pairs/" + url.PathEscape(vm.Pair)
}

// readHosts calls fn with the reports of all hosts, in the order of time.
func (f *reportFlags) readHosts(ctx context.Context, c *cli, name string, filter report.Filter, fn func(*report.Report) error) error {
	st, err := c.fetchStatus(ctx, []string{name})
	if err != nil {
		return err
	}
	hosts := listHosts(&st.Pairs[0])
	if f.host != "" {
		hosts = []string{f.host}
	}
	type source struct {
		head *report.Report
		next func() (*report.Report, bool)
	}
	var sources []*source
	for _, host := range hosts {
		next, stop := iter.Pull(func(yield func(*report.Report) bool) {
			if failure := readHost(ctx, c, &st.Pairs[0], host, filter, yield); failure != nil && (host == hosts[0] || ctx.Err() != nil) {
				err = failure
			} else if gap := fmt.Sprintf("The reports of host %s are missing: %v", host, failure); failure != nil && !slices.Contains(f.gaps, gap) {
				f.gaps = append(f.gaps, gap)
				fmt.Fprintln(c.err, "warning:", termsafe.Line(gap))
			}
		})
		defer stop()
		if head, ok := next(); ok && filter.Number > 0 {
			return fn(head)
		} else if ok {
			sources = append(sources, &source{head, next})
		}
	}
	var last []*report.Report
	for len(sources) > 0 && err == nil {
		s := slices.MinFunc(sources, func(a, b *source) int { return a.head.Time.Compare(b.head.Time) })
		if filter.Last > 0 {
			last = append(last, s.head)
		} else if err := fn(s.head); err != nil {
			return err
		}
		s.head, _ = s.next()
		sources = slices.DeleteFunc(sources, func(s *source) bool { return s.head == nil })
	}
	for i := max(len(last)-filter.Last, 0); i < len(last) && err == nil; i++ {
		err = fn(last[i])
	}
	return err
}

func readHost(ctx context.Context, c *cli, vm *api.PairStatus, host string, filter report.Filter, yield func(*report.Report) bool) error {
	for r, err := range readLines[report.Report](ctx, c.client(), http.MethodGet, findRoute(vm, host)+"/reports?"+filter.FormatQuery()) {
		if err != nil || !yield(&r) {
			return err
		}
	}
	return nil
}

// fetchCheckpoints returns a VM's checkpoints on all hosts that answer, oldest first, and from when
// on none is missing. Without since, they are all that the hosts have on disk, which is at most 8
// MiB each.
func fetchCheckpoints(ctx context.Context, c *cli, vm *api.PairStatus, since string, from time.Time) (all []api.CheckpointRecord, _ time.Time, _ error) {
	for _, host := range listHosts(vm) {
		route, before := findRoute(vm, host)+"/checkpoints?since=", len(all)
		for r, err := range readLines[api.CheckpointRecord](ctx, c.client(), http.MethodGet, route+url.QueryEscape(cmp.Or(since, "all"))) {
			if err != nil && host == vm.Node {
				return nil, from, err
			} else if err == nil {
				all = append(all, r)
			}
		}
		// Old records are deleted, and the time before the oldest one must not count as free of
		// checkpoints.
		for oldest := range readLines[api.CheckpointRecord](ctx, c.client(), http.MethodGet, route+"all") {
			if oldest.N > 1 && oldest.Time.After(from) {
				from = oldest.Time
			}
			break
		}
		if before > 0 && len(all) > before {
			slices.SortStableFunc(all, func(a, b api.CheckpointRecord) int { return a.Time.Compare(b.Time) })
			// The other host's records may be from long before that gap.
			all = slices.DeleteFunc(all, func(r api.CheckpointRecord) bool { return r.Time.Before(from) })
		}
	}
	return all, from, nil
}
