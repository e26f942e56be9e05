package pair

import (
	"fmt"
	"strings"
)

//go:generate go test -run TestStatesDocument -update .

// meanings say of each state when a pair's node is in it; they stand in the
// operators' document.
var meanings = []struct {
	state State
	text  string
}{
	{Idle, "nothing is decided yet: colod has just started, or the other host is taking over from a QEMU that died here, or it should have taken over and does not answer"},
	{Standby, "this host can run the secondary. The VM runs on another host"},
	{Syncing, "the VM is being copied to the secondary. It is not protected yet"},
	{Protected, "both copies run, and either host may be lost"},
	{Checkpointing, "as protected, and a checkpoint is being taken"},
	{Claiming, "the other side is lost, and this host asks the witness whether it may continue unprotected"},
	{Promoting, "this host may continue unprotected, and is preparing QEMU and the network"},
	{Solo, "the VM runs here and is not protected"},
	{Stopped, "the VM was shut down on purpose, or cannot be kept running. No host runs it"},
	{Fenced, "the other host is the primary although QEMU runs here. This QEMU is being ended"},
	{Switching, "a switchover: the VM is paused until the other host has taken over, or continues here"},
}

// StatesDocument is the content of docs/reference/states.md.
func StatesDocument() string {
	var b strings.Builder
	b.WriteString(`# States of a VM

Each host has its own state for each VM. ` + "`colod status --all`" + ` shows it. ` + "`colod status`" + ` shows [the verdict](verdicts.md), which is made of the states of all hosts. JSON and metrics use the names in the last column.

| state | meaning | in JSON |
|---|---|---|
`)
	for _, m := range meanings {
		fmt.Fprintf(&b, "| %s | %s | `%s` |\n", m.state.Word(), m.text, m.state)
	}
	b.WriteString(`
## Transitions

*The record* is the ownership record: the witness's entry that names the VM's primary and secondary ([arbitration](../dev/arbitration.md)).

| from | to | when |
|---|---|---|
`)
	for _, t := range Transitions {
		fmt.Fprintf(&b, "| %s | %s | %s |\n", t.From.Word(), t.To.Word(), t.When)
	}
	b.WriteString(`
A VM's output reaches clients without comparison only in the states promoting and unprotected, and on the primary while syncing. The record then names this host and no secondary, or one that has left for good.
In the states protected, checkpointing and switching, the primary releases only what both copies have sent, or what a checkpoint covers. The one exception is ` + "`colod failover --force`" + `.

## Requests

What happens on each request, and what follows if something fails in the middle. Any host of the VM accepts a request, and passes it on to the primary's host. Only a start happens on the host that is asked.

| request | what happens | if something fails |
|---|---|---|
`)
	for _, o := range operations {
		fmt.Fprintf(&b, "| %s | %s | %s |\n", o.op, o.text, o.fault)
	}
	b.WriteString(`
<!-- generated: go generate ./coordinator/pair; each case is in coordinator/pair/testdata/scenarios -->
`)
	return b.String()
}
