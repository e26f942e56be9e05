package doctor

import (
	"context"
	"os/exec"
	"strings"
	"time"

	"colod/coordinator/api"
)

// This file has the checks that ask the running daemon, above all whether a reboot of this host
// would end a VM. colod-handover.service moves the VMs to other hosts when this host shuts down.

const (
	defaultSocket  = "/run/colod/api.sock"
	handoverCure   = "systemctl start colod-handover"
	unprotectedEnd = "protect it (colod protect), or move it, before you reboot"
)

// daemon says what the daemon of this host knows, if it runs: what is wrong with the witness, and
// what becomes of the VMs that run here when the host is shut down.
func daemon(ctx context.Context, add adder, socket string) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	st, err := api.NewClient(socket).Status(ctx)
	if err != nil {
		return
	}
	witnessOf(add, st)
	listFallbacks(add, st)
	units, _ := exec.CommandContext(ctx, "systemctl", "is-active", "colod.service", "colod-handover.service").Output() // its status tells of all units together
	rebootOf(add, st, strings.Fields(string(units)))
}

// witnessOf reports the faults that the daemon's own checks of the witness have found. The status
// lists these checks as the supervised parts "arbiter" and "arbiter/...".
func witnessOf(add adder, st *api.NodeStatus) {
	for _, p := range st.Supervision {
		if (p.Part == "arbiter" || strings.HasPrefix(p.Part, "arbiter/")) && p.State == "failed" {
			add("arbiter", Bad, "", "%s", p.Reason)
		}
	}
}

// rebootOf judges the host's status, and the states of colod.service and colod-handover.service.
func rebootOf(add adder, st *api.NodeStatus, units []string) {
	well := true
	if len(units) == 2 && units[0] == "active" && units[1] != "active" {
		well = false
		add("reboot", Note, handoverCure, "colod-handover.service is %s: a reboot of this host may end its VMs instead of moving them to other hosts", units[1])
	}
	for i := range st.Pairs {
		if p := &st.Pairs[i]; p.EndsWithHost {
			well = false
			add("reboot", Note, unprotectedEnd, "a reboot of this host shuts down guest %s: no other host has a copy (%s)", p.Pair, p.Reason)
		}
	}
	if well {
		add("reboot", OK, "", "other hosts take over all VMs of this host")
	}
}
