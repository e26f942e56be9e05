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
	{Idle, "nothing is decided yet: colod has just started, or the other node is taking over from the VM that died here, or was to take over and does not answer"},
	{Standby, "this node can run the secondary. The guest runs on another node"},
	{Syncing, "the guest is being copied to the secondary. It is not protected yet"},
	{Protected, "both copies run, and either host may be lost"},
	{Checkpointing, "as protected, and a checkpoint is being taken"},
	{Claiming, "the other side is lost, and this node asks the arbiter whether it may continue alone"},
	{Promoting, "this node may continue alone, and is making its VM and network ready"},
	{Solo, "the guest runs here and is not protected"},
	{Stopped, "the guest was shut down on purpose, or cannot be kept running. No node runs it"},
	{Fenced, "the other node is the primary although a VM runs here. This VM is being ended"},
	{Switching, "a switchover: the guest is paused until the other node has taken over, or continues here"},
}

// StatesDocument is the content of docs/reference/states.md.
func StatesDocument() string {
	var b strings.Builder
	b.WriteString(`# States of a pair

On this page, *guest* is the protected VM, and *VM* is the QEMU process of one copy.

Each host (*node*) has its own state for each guest (*pair*). ` + "`colod status`" + ` shows it with the reason. JSON and metrics use the names in the last column.

| state | meaning | in JSON |
|---|---|---|
`)
	for _, m := range meanings {
		fmt.Fprintf(&b, "| %s | %s | `%s` |\n", m.state.Word(), m.text, m.state)
	}
	b.WriteString(`
## Transitions

*The record* is the ownership record: the arbiter's entry that names the pair's primary and secondary ([arbitration](../dev/arbitration.md)).

| from | to | when |
|---|---|---|
`)
	for _, t := range Transitions {
		fmt.Fprintf(&b, "| %s | %s | %s |\n", t.From.Word(), t.To.Word(), t.When)
	}
	b.WriteString(`
A guest's output reaches clients without comparison only in the states promoting and unprotected, and on the primary while syncing. The record then names this node and no secondary, or one that has left for good.
In the states protected, checkpointing and switching, the primary releases only what both copies have sent, or what a checkpoint covers. The one exception is ` + "`colod failover --force`" + `.

## Requests

What happens on each request, and what follows if something fails in the middle. Any node of the pair accepts a request, and passes it on to the primary's node. Only a start happens on the node that is asked.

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
