package wizard

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/api"
	"colod/coordinator/witness"
	"colod/internal/exitcode"
	"colod/internal/util/bounded"
)

// This file is the first host's part while other machines join. It makes a code for each role,
// which a person types on that machine, or which ssh brings there. A machine that proves its code
// gets a grant: its certificates and the common settings (package setup).

// joinResult is what a machine has reported after it got its grant.
type joinResult struct {
	role setup.Role
	setup.Request
	err error
}

// awaitMachines serves codes to the machines of these roles, and waits until they have joined. It
// configures the first host as soon as etcd answers, unless that host uses endpoints already.
func (w *Wizard) awaitMachines(ctx context.Context, cluster *setup.Cluster, n setup.LocalHost, roles []setup.Role, endpoints ...string) error {
	outer := ctx
	ctx, cancel := context.WithTimeoutCause(ctx, w.Valid, fmt.Errorf("the codes have expired; run %s again to continue", w.nameCommand()))
	defer cancel()
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	ln, err := net.Listen("tcp", w.listenAddress(n.Address))
	if err != nil {
		return fmt.Errorf("wait for the other machines: %w; if another colod setup runs here, end it, or choose another --port", err)
	}
	server, err := setup.NewServer()
	if err != nil {
		return err
	}
	cluster.Connected = func() []string {
		cl, err := w.Daemon.FetchCluster(ctx)
		if err != nil { // colod does not run here yet
			return nil
		}
		return listPeersUp(cl)
	}
	cluster.Lost = func() map[string]string { return w.findLostHosts(ctx) }
	own, err := witness.ListOwnAddresses()
	if err != nil {
		return err
	}
	if witness.DependsOn(ctx, w.Etcd, own) {
		return fmt.Errorf("etcd runs on this host: %w", setup.ErrSharedMachine)
	}
	cluster.HostAddresses = func() []netip.Addr {
		// A witness that stays at its address gets new certificates wherever it runs.
		isWitness := func(a netip.Addr) bool { return witness.DependsOn(ctx, endpoints, []netip.Addr{a}) }
		return slices.DeleteFunc(slices.Concat(own, w.listHostAddresses(ctx)), isWitness)
	}
	results := make(chan joinResult)
	server.Give = func(ctx context.Context, role setup.Role, r setup.Request, wait func(string)) (*setup.Grant, error) {
		if w.HostName != "" && r.Name != w.HostName {
			return nil, fmt.Errorf("this line is for host %s: add --name %[1]s", w.HostName)
		}
		w.printf("%s (%s) has joined.", r.Name, r.Address)
		grant, err := cluster.Give(ctx, role, r, wait)
		if err == nil && role == setup.Host && w.configured != nil {
			err = w.freeName(ctx, r)
		}
		return grant, err
	}
	server.Done = func(role setup.Role, r setup.Request, err error) {
		select {
		case results <- joinResult{role, r, err}:
		case <-ctx.Done():
		}
	}
	var refused atomic.Int32
	server.Refused = func(from net.Addr) {
		if refused.Add(1) <= 10 { // many wrong codes must not fill the screen
			w.printf("Refused a wrong code from %s.", from)
		}
	}
	served := make(chan error, 1)
	go func() { served <- server.Serve(ctx, ln) }()
	defer func() { stop(nil); <-served }()

	if len(w.Etcd) > 0 {
		if err := w.configureWithEtcd(ctx, cluster, n, w.Etcd); err != nil {
			return w.explainEnd(outer, ctx, err)
		}
	}
	typed, err := w.sendCodes(ctx, stop, server, n, roles)
	if err != nil {
		return err
	}
	other := ""
	for _, role := range roles {
		r, err := w.awaitMachine(ctx, server, n, results, role)
		if err != nil {
			return w.explainEnd(outer, ctx, err)
		}
		if role == setup.Witness && len(endpoints) > 0 {
			return w.reportRenewal(ctx, r, endpoints)
		}
		if role == setup.Witness {
			if err := w.configureWithEtcd(ctx, cluster, n, []string{r.Endpoint()}); err != nil {
				return w.explainEnd(outer, ctx, err)
			}
		}
		if role != setup.Witness {
			w.recordSharing(cluster)
		}
		other = r.Name // at the end that of the host
	}
	select {
	case <-typed:
	case <-ctx.Done():
		return w.explainEnd(outer, ctx, ctx.Err())
	}
	if w.Share {
		return w.reportShared(n.Name, other)
	}
	w.noteLostHosts(other)
	return w.finish(ctx, n.Name, other)
}

// freeName lets a machine have the name of a removed host. Only a refusal counts: the daemon may be
// starting.
func (w *Wizard) freeName(ctx context.Context, r setup.Request) error {
	_, err := w.Daemon.NewClient().ChangeSite(ctx, api.SiteChange{AddHost: r.Name, HostAddress: r.Address})
	if api.CodeOf(err) == api.CodeWrongChange {
		return err
	}
	return nil
}

// reportRenewal reports a witness with a new certificate, and gives the hosts its address if that
// is new.
func (w *Wizard) reportRenewal(ctx context.Context, r setup.Request, endpoints []string) error {
	var req api.WitnessRequest
	if !slices.Contains(endpoints, r.Endpoint()) {
		w.printf("The hosts get the address %s in place of %s.", r.Endpoint(), strings.Join(endpoints, ", "))
		req.Endpoint = r.Endpoint()
	}
	if err := w.acceptWitness(ctx, req); err != nil {
		return err
	}
	if w.PrintJSON != nil {
		w.PrintJSON(map[string]any{"witness": r.Name, "endpoint": r.Endpoint()})
	}
	return nil
}

// explainEnd replaces err by the reason why ctx has ended, if it has. outer ends by Ctrl-C.
func (w *Wizard) explainEnd(outer, ctx context.Context, err error) error {
	switch {
	case outer.Err() != nil:
		return fmt.Errorf("%w; run %s again to continue", exitcode.ErrInterrupted, w.nameCommand())
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return err
}

// sendCodes shows the line to type on each other machine, or runs it there over ssh. done is closed
// when all runs of ssh have ended.
func (w *Wizard) sendCodes(ctx context.Context, stop context.CancelCauseFunc, server *setup.Server, n setup.LocalHost, roles []setup.Role) (done <-chan struct{}, err error) {
	remote := map[setup.Role]string{setup.Host: w.HostSSH, setup.Share: w.HostSSH, setup.Witness: w.WitnessSSH}
	var typed []map[string]string
	var over []func() error
	for _, role := range roles {
		code, err := server.NewCode(role, w.listenAddress(n.Address), w.Valid)
		if err != nil {
			return nil, err
		}
		if to := remote[role]; to != "" {
			over = append(over, func() error { return w.joinOverSSH(ctx, to, code) })
			continue
		}
		w.showCode(code)
		line := map[string]string{"role": string(role), "command": "colod setup " + code.String() + w.formatName()}
		if role == setup.Witness {
			line["witness_command"] = "colod-witness setup " + w.formatWitnessArgs(code)
		}
		typed = append(typed, line)
	}
	if w.PrintJSON != nil && len(typed) > 0 {
		w.PrintJSON(map[string]any{"type": typed})
	}
	end := make(chan struct{})
	go func() { // one after the other, as each may ask for a password
		defer close(end)
		for _, run := range over {
			if err := run(); err != nil {
				stop(err)
				return
			}
		}
	}()
	return end, nil
}

// formatWitnessArgs returns the arguments of colod-witness setup. In a cloud the witness does not
// know the address by which the hosts reach it.
func (w *Wizard) formatWitnessArgs(code setup.Code) string {
	return code.String() + formatAddress(w.witnessAddress)
}

func formatAddress(address string) string {
	if address == "" {
		return ""
	}
	return " --address " + address
}

// formatName returns the argument that gives a new host its name. CheckName has found it safe for a
// shell.
func (w *Wizard) formatName() string {
	if w.HostName == "" {
		return ""
	}
	return " --name " + w.HostName
}

// nameCommand returns the command that has started the wizard.
func (w *Wizard) nameCommand() string {
	if w.HostName == "" {
		return "colod setup"
	}
	return "colod host add"
}

// nameOther returns the words for the host that joins.
func (w *Wizard) nameOther() string {
	if w.HostName == "" {
		return "the second host"
	}
	return "host " + w.HostName
}

// showCode prints the line to type on the other machine.
func (w *Wizard) showCode(code setup.Code) {
	if code.Role != setup.Witness {
		w.printf("\nOn %s, with colod installed, type as root:\n\n    colod setup %s%s\n", w.nameOther(), code, w.formatName())
		return
	}
	w.printf("\nOn the witness, with a copy of the program colod-witness for its processor, type as root:\n\n    ./colod-witness setup %s\n\n"+
		"Or, with Debian's etcd-server installed and a copy of /usr/bin/colod:\n\n    colod setup %s\n", w.formatWitnessArgs(code), code)
}

// awaitMachine waits until the machine of a role has joined. It replaces a code whose use failed.
func (w *Wizard) awaitMachine(ctx context.Context, server *setup.Server, n setup.LocalHost, results <-chan joinResult, role setup.Role) (setup.Request, error) {
	what := map[setup.Role]string{setup.Host: w.nameOther(), setup.Share: "the second host", setup.Witness: "the witness"}
	w.printf("Waiting for %s.", what[role])
	began := time.Now()
	for {
		select {
		case <-ctx.Done():
			return setup.Request{}, ctx.Err()
		case j := <-results:
			switch {
			case j.err != nil:
				w.printf("%s (%s): %v", j.Name, j.Address, j.err)
				code, err := server.NewCode(j.role, w.listenAddress(n.Address), w.Valid)
				if err != nil {
					return setup.Request{}, err
				}
				w.showCode(code)
			case j.role == role:
				w.printf("%s (%s) is set up, after %s.", j.Name, j.Address, time.Since(began).Round(time.Second))
				return j.Request, nil
			}
		}
	}
}

// configureWithEtcd waits until etcd answers, configures this host, and releases the grants of the
// other hosts.
func (w *Wizard) configureWithEtcd(ctx context.Context, cluster *setup.Cluster, n setup.LocalHost, endpoints []string) error {
	id, err := cluster.Towards(n.Name)
	if err != nil {
		return err
	}
	last := ""
	if err := bounded.Poll(ctx, time.Second, func() (bool, error) {
		err := setup.Reach(ctx, endpoints, id)
		if err != nil && ctx.Err() == nil && err.Error() != last {
			last = err.Error()
			w.printf("This host cannot reach etcd yet: %v. Is its TCP port open there?", err)
		}
		return err == nil, nil
	}); err != nil {
		return err
	}
	return cluster.Ready(endpoints, func(g *setup.Grant) error { return w.configureHost(ctx, n, g) })
}

// listHostAddresses returns the addresses of the hosts that answer. A lost host's address may be
// given to a new witness.
func (w *Wizard) listHostAddresses(ctx context.Context) (all []netip.Addr) {
	cl, err := w.Daemon.FetchCluster(ctx)
	if err != nil { // colod does not run here yet
		return nil
	}
	for _, n := range cl.Nodes {
		if at, err := netip.ParseAddrPort(n.Address); err == nil && n.Up {
			all = append(all, at.Addr())
		}
	}
	return all
}
