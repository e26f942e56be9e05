package pair

import (
	"fmt"
	"strings"
)

//go:generate go test -run TestStatesDocument -update .

// meanings say when a host's pair machine is in each state. They are printed in
// docs/reference/states.md.
var meanings = []struct {
	state State
	text  string
}{
	{Idle, "this host has no role yet. Either colod has just started, or QEMU has died here and the other host is to take over. The state lasts while that host does not answer. A host also waits in this state while it may not start the VM, for example in maintenance"},
	{Standby, "this host can run the secondary. The VM runs on another host"},
	{Syncing, "the VM is being copied to the secondary. It is not protected yet"},
	{Protected, "both copies run, and either host may be lost"},
	{Checkpointing, "the VM is protected, and a checkpoint is being taken"},
	{Claiming, "the other copy or its host is lost, and this host asks the witness whether it may continue unprotected"},
	{Promoting, "this host may run the VM unprotected, and is preparing QEMU and the network for that"},
	{Solo, "the VM runs here and is not protected"},
	{Stopped, "the VM was shut down on purpose, or cannot be kept running. No host runs it"},
	{Fenced, "the other host is the primary although QEMU runs here. This QEMU is being ended"},
	{Switching, "a switchover is under way. The VM is paused until the other host has taken over. If that fails, the VM continues here"},
}

// StatesDocument is the content of docs/reference/states.md.
func StatesDocument() string {
	var b strings.Builder
	b.WriteString(`# States of a VM

This page explains the states that appear in raw events, JSON and metrics, and what colod does for each request. For the usual words of the status, see [Verdicts](verdicts.md).

Each host has its own state for each VM. When a VM starts, its primary's host goes through promoting, unprotected and syncing to protected. When that host dies, the secondary's host goes through claiming and promoting to unprotected.

To see these states, run ` + "`colod status --all`" + `. Plain ` + "`colod status`" + ` shows [the verdict](verdicts.md), which is made of the states of all hosts. JSON and metrics use the names in the last column.

| state | meaning | in JSON |
|---|---|---|
`)
	for _, m := range meanings {
		fmt.Fprintf(&b, "| %s | %s | `%s` |\n", m.state.Word(), m.text, m.state)
	}
	b.WriteString(`
## Transitions

*The record* is the ownership record: the witness's entry that names the VM's primary and secondary ([arbitration](../dev/arbitration.md)).
A host *wins the record* if it is the first to write itself there as the primary. A host is *sick* if it runs, but one of its parts is so slow that it holds the VM back.

Each row is a change of state on one host, which the row calls *this host* or *here*. A case that begins with (primary) or (secondary) applies only to the host with that role.

| from | to | when |
|---|---|---|
`)
	for _, t := range Transitions {
		fmt.Fprintf(&b, "| %s | %s | %s |\n", t.From.Word(), t.To.Word(), t.When)
	}
	b.WriteString(`
A VM's output reaches clients without comparison only in the states promoting and unprotected, and on the primary while syncing. The record then names this host and no secondary, or one that has left for good. The one exception is ` + "`colod failover --force`" + `, which does not wait for the record.
In the states protected, checkpointing and switching, the primary releases only what both copies have sent, or what a checkpoint covers.

## Requests

Commands send requests to the daemon. This table shows what colod does for each request, and what follows if something fails in the middle. Some requests differ in name from their command: *cont* is the command resume, *reboot* is reset, *stop* is shutdown, and *force* is failover with --force.

*The record decides* means that the hosts follow the ownership record: only the host that it names as the primary may run the VM.

Any host of the VM accepts most requests, and passes them on to the primary's host. The requests force, drain, handover and adopt act on the host that is asked. So does a start, unless that host lacks the VM's present disks or is drained: it then passes the start on to a host with those disks.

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
