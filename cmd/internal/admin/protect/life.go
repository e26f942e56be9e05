package protect

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/charmbracelet/x/ansi"
	"github.com/vishvananda/netlink"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/config"
	"colod/coordinator/witness/registry"
)

// This file watches a VM that the [Installer] has just started for signs that its system has
// booted.

// LifeTimeout is how long after its start a new VM is watched for a sign of life. With KVM, a
// distribution's system has a network by then. Tests shorten it.
var LifeTimeout = 30 * time.Second

// Life is what a new VM has shown of itself.
type Life struct {
	// Frames is how many network frames it has sent. Only they count as a sign of life: a boot
	// loader writes to the console even if no kernel follows.
	Frames    uint64
	Addresses []string      // that it has used
	Console   string        // the last line on its console
	Watched   time.Duration // since its start
	HasScreen bool
}

// SwitchedOffError says that a new VM has run, and is off again. Its disks may hold the only result
// of that run, such as an installed system.
type SwitchedOffError struct{ Name, Reason string }

func (e *SwitchedOffError) Error() string {
	return fmt.Sprintf("%s has started, and has switched itself off or was shut down (%s). Its disks are kept. "+
		"colod console %[1]s --log shows what it printed, and colod start %[1]s starts it again", e.Name, e.Reason)
}

// CheckOn returns a [SwitchedOffError] if the new VM has ended. The end of an earlier VM with the
// same name is in an older record.
func (in *Installer) CheckOn(p *api.PairStatus) error {
	isEarlierEnd := slices.ContainsFunc(in.VMs, func(known registry.Pair) bool {
		return known.Name == in.Name && known.Record.Generation >= p.Generation
	})
	if p.Ended != verdict.Stopped || p.StartsAfter != "" || isEarlierEnd {
		return nil
	}
	return &SwitchedOffError{Name: in.Name, Reason: p.Reason}
}

// CountFrames returns how many frames the VM has sent. colod counts only those that pass through
// it, which those of an unprotected VM do not. So the counters of the VM's taps on this host are
// read too.
func (in *Installer) CountFrames(p *api.PairStatus) uint64 {
	var sent uint64
	for tap, count := range in.readTaps() {
		sent += count - min(count, in.earlierFrames[tap])
	}
	return max(sent, p.Released.Frames)
}

// noteEarlierFrames is called before the VM starts. A tap outlives a deleted VM, with its counters.
func (in *Installer) noteEarlierFrames() { in.earlierFrames = in.readTaps() }

// readTaps returns how many frames were sent through each of the VM's taps, by the device's index.
func (in *Installer) readTaps() map[int]uint64 {
	entry, err := config.CheckPair("the description of VM "+in.Name, []byte(in.formatMapping()))
	if err != nil {
		return nil
	}
	counts := map[int]uint64{}
	for _, card := range entry.Cards() {
		if tap, err := netlink.LinkByName(card.Tap); err == nil && tap.Attrs().Statistics != nil {
			counts[tap.Attrs().Index] = tap.Attrs().Statistics.RxPackets // a tap receives what its VM sends
		}
	}
	return counts
}

// IsWatchOver reports whether the VM has had its time to show life.
func (in *Installer) IsWatchOver() bool { return time.Since(in.started) >= LifeTimeout }

// DescribeLife collects what the VM has shown so far. What colod cannot tell is left out.
func (in *Installer) DescribeLife(ctx context.Context, p *api.PairStatus) Life {
	life := Life{Frames: in.CountFrames(p), Watched: time.Since(in.started), HasScreen: p.Screen}
	if site, err := in.Options.Daemon.FetchOverview(ctx); err == nil {
		for _, vm := range site.Guests {
			if vm.Status.Pair == in.Name && vm.Machine != nil {
				for _, card := range vm.Machine.Cards {
					life.Addresses = append(life.Addresses, card.IPs...)
				}
			}
		}
	}
	var log bytes.Buffer
	if in.Options.Daemon.NewClient().ConsoleLog(ctx, in.Name, &log) == nil {
		life.Console = findLastLine(log.String())
	}
	return life
}

// maxConsoleLine bounds the quoted line of a console, in characters.
const maxConsoleLine = 160

// findLastLine returns the last line with text in a console's log, without a terminal's control
// sequences.
func findLastLine(log string) string {
	lines := strings.FieldsFunc(ansi.Strip(log), func(r rune) bool { return r == '\n' || r == '\r' })
	for _, line := range slices.Backward(lines) {
		if text := strings.Join(strings.Fields(line), " "); text != "" {
			return fmt.Sprintf("%.*s", maxConsoleLine, text)
		}
	}
	return ""
}
