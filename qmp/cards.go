package qmp

import (
	"context"
	"fmt"
	"os"
	"strings"
)

// This file finds out which tap each network card of a running QEMU uses. colod needs that to adopt
// a VM with several cards.

// CardTaps are the taps that the VM's network cards are on, by the cards' MAC addresses. Cards on
// something else are left out.
func (v *QEMU) CardTaps(ctx context.Context) (map[string]string, error) {
	var text string
	if err := v.mon.Run(ctx, "human-monitor-command", map[string]string{"command-line": "info network"}, &text); err != nil {
		return nil, fmt.Errorf("ask for the network cards: %w", err)
	}
	return cardTaps(text, func(fd string) string {
		info, _ := os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%s", v.proc.pid, fd)) // without it the tap is not known
		return tapOf(string(info))
	}), nil
}

// cardTaps reads the answer to "info network": a line per card, and after it a line for the card's
// backend. byFD returns the tap of a file descriptor that QEMU was given.
func cardTaps(text string, byFD func(fd string) string) map[string]string {
	taps := map[string]string{}
	card := ""
	for line := range strings.Lines(text) {
		_, facts, ok := strings.Cut(strings.TrimSpace(line), ": ")
		if !ok {
			continue
		}
		fact := map[string]string{}
		for f := range strings.SplitSeq(facts, ",") {
			key, value, _ := strings.Cut(f, "=")
			fact[key] = value
		}
		switch {
		case fact["type"] == "nic":
			card = strings.ToLower(fact["macaddr"])
		case fact["type"] == "tap" && card != "":
			tap := fact["ifname"]
			if fd := fact["fd"]; tap == "" && fd != "" {
				tap = byFD(fd)
			}
			if tap != "" {
				taps[card] = tap
			}
			card = ""
		}
	}
	return taps
}

// tapOf returns the tap of a file descriptor, from its fdinfo file in /proc.
func tapOf(fdinfo string) string {
	for line := range strings.Lines(fdinfo) {
		if f := strings.Fields(line); len(f) == 2 && f[0] == "iff:" {
			return f[1]
		}
	}
	return ""
}
