package pair

import (
	"fmt"
	"strings"
)

//go:generate go test -run TestStatesTable -update .

// meanings say when a host's pair machine is in each state. They are printed in
// docs/reference/verdicts.md.
var meanings = []struct {
	state State
	text  string
}{
	{Idle, "this host has no role. colod has just started, or waits for the other host to take over, or may not start the VM"},
	{Ready, "this host can run the secondary. The VM runs on another host"},
	{Syncing, "the VM is being copied to the secondary. It is not protected yet"},
	{Protected, "both copies run, and either host may be lost"},
	{Checkpointing, "the VM is protected, and a checkpoint is being taken"},
	{Claiming, "the other copy or its host is lost, and this host asks the witness whether it may continue unprotected"},
	{Promoting, "this host may run the VM unprotected, and is preparing QEMU and the network for that"},
	{Unprotected, "the VM runs here and is not protected"},
	{Stopped, "the VM was shut down on purpose, or cannot be kept running. No host runs it"},
	{Fenced, "the other host is the primary although QEMU runs here. This QEMU is being ended"},
	{Switching, "a switchover is under way. The VM is paused until the other host has taken over"},
}

// FormatStates returns the manual's table of the states.
func FormatStates() string {
	var b strings.Builder
	b.WriteString("| state | in JSON | meaning |\n|---|---|---|\n")
	for _, m := range meanings {
		fmt.Fprintf(&b, "| %s | `%s` | %s |\n", m.state.Word(), m.state, m.text)
	}
	return b.String()
}
