package cli

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/util/termsafe"
)

// This file prints the result of an operation on a VM, such as a start, a move or a deletion.

// showOutcome reports an operation that has succeeded.
func (c *cli) showOutcome(op pair.Op, st *api.PairStatus) error {
	if c.json {
		c.printJSON(st)
		return nil
	}
	if op == pair.OpStart && st.Undone != "" {
		fmt.Fprintln(c.err, "warning:", termsafe.Line(st.Undone))
	}
	if op == pair.OpStart && st.Paused {
		op = pair.OpPause
		c.note("the VM was not off, but paused, and stays paused. colod resume %s lets it run again", st.Pair)
	}
	_, err := fmt.Fprintln(c.out, termsafe.Line(formatOutcome(op, st)))
	return err
}

// formatOutcome says where the VM runs after an operation. It avoids the state, which is that of
// the host that was asked: a successful switchover leaves that host "fenced".
func formatOutcome(op pair.Op, st *api.PairStatus) string {
	switch {
	case st.Problem != "": // all other values may be old
		return st.Pair + ": " + st.Problem
	case op == pair.OpRelease: // colod has released the VM, but its QEMU keeps running
		return st.Pair + ": " + st.Reason
	case op == pair.OpStop && st.Ended == verdict.Stopped && st.Killed == "":
		return st.Pair + " is stopped"
	case st.Speaker == "" || st.State == pair.Stopped.String() || st.State == pair.Idle.String():
		return fmt.Sprintf("%s is %s: %s", st.Pair, pair.Word(st.State), st.Reason)
	case op == pair.OpStop: // the primary has answered before this host has seen the end
		return st.Pair + " is stopped"
	}
	verb, protection := "runs", "not protected"
	switch op {
	case pair.OpSwitchover, pair.OpFailover, pair.OpForce, pair.OpMigrate, pair.OpStart, pair.OpAdopt:
		verb, protection = "now runs", "not protected yet"
	case pair.OpPause: // st.Paused is about this host's QEMU, and a switchover leaves the old primary paused
		verb = "is paused"
	}
	if st.Standby != "" && (st.Protected() || st.State == pair.Ready.String()) {
		protection = "protected by host " + st.Standby
	}
	return fmt.Sprintf("%s %s on host %s, %s", st.Pair, verb, st.Speaker, protection)
}

// showDeleted reports a deleted VM, and the images that stay. file is this host's configuration.
func (c vmCommands) showDeleted(st *api.PairStatus, file string) error {
	if c.json {
		c.printJSON(st)
		return nil
	}
	hosts := []string{st.Node}
	for _, p := range st.Peers {
		hosts = append(hosts, p.Node)
	}
	slices.Sort(hosts)
	where := "host " + hosts[0]
	if last := len(hosts) - 1; last > 0 {
		where = "hosts " + strings.Join(hosts[:last], ", ") + " and " + hosts[last]
	}
	var lines []string
	switch disks, known := findDisks(file, st); {
	case !known:
		lines = []string{fmt.Sprintf("%s is deleted. If it has disk images, they stay on %s: see disks in its entry in colod.yaml.", st.Pair, where)}
	case len(disks) == 0:
		lines = []string{st.Pair + " is deleted. It has no disk images."}
	default: // each host has its own paths
		lines = []string{fmt.Sprintf("%s is deleted. Its disk images stay on %s. On host %s they are:", st.Pair, where, st.Node)}
		for _, d := range disks {
			line := "  " + d.Path
			if d.Kind == "shared" {
				line += " (shared: other VMs may use it)"
			}
			lines = append(lines, line)
		}
	}
	for _, line := range lines {
		if _, err := fmt.Fprintln(c.out, termsafe.Line(line)); err != nil {
			return err
		}
	}
	fmt.Fprintf(c.err, "note: it is still in the list. colod delete %s removes it from all hosts, and with --disks deletes its images too\n", termsafe.Line(st.Pair))
	return nil
}

// removeVM takes a deleted VM from the site, and reports what each host has deleted.
func (c vmCommands) removeVM(ctx context.Context, st *api.PairStatus, images bool) error {
	answer, err := c.sendChange(ctx, api.SiteChange{Pair: st.Pair, Remove: true, Images: images})
	if err != nil {
		return fmt.Errorf("%s is deleted, but not removed: %w; run this command again", st.Pair, err)
	}
	if c.json {
		c.printJSON(struct {
			*api.PairStatus
			Hosts []api.SiteHost `json:"hosts"`
		}{st, answer.Hosts})
		return nil
	}
	stay := " Its disk images and snapshots stay."
	if images {
		stay = ""
	}
	fmt.Fprintf(c.out, "%s is deleted and removed from all hosts.%s\n", termsafe.Line(st.Pair), stay)
	for _, h := range answer.Hosts {
		for _, file := range h.Deleted {
			fmt.Fprintln(c.out, termsafe.Line("host "+h.Node+" has deleted "+file))
		}
		for _, file := range slices.Sorted(maps.Keys(h.Kept)) {
			fmt.Fprintln(c.out, termsafe.Line("host "+h.Node+" keeps "+file+", because "+h.Kept[file]))
		}
	}
	c.showChange(answer)
	return nil
}

// findDisks returns the disks of a VM, if file is the configuration of its host and has the VM.
func findDisks(file string, st *api.PairStatus) (disks []config.Disk, known bool) {
	cfg, err := site.LoadConfig(file)
	if err != nil || cfg.Node != st.Node {
		return nil, false
	}
	for _, p := range cfg.Pairs {
		if p.Name == st.Pair {
			return p.Disks, true
		}
	}
	return nil, false
}
