package wizard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"colod/cmd/internal/admin/doctor"
	"colod/cmd/internal/admin/setup"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/internal/exitcode"
	"colod/internal/hardware"
	"colod/internal/sys/hostnet"
	"colod/internal/util/bounded"
	"colod/netfilter"
)

// This file has the steps that set up any host, whether it is the first one or joins: checking it,
// asking for its name, address and bridge, writing its files, and waiting for its connections. A
// grant has the host's certificates and the common settings (setup.Grant).

// checkHost runs the doctor, and shows what is missing on this host.
func (w *Wizard) checkHost(ctx context.Context) error {
	w.printf("Checking this host. Without KVM this takes up to 20 s.")
	found := doctor.Run(ctx, doctor.Options{QEMU: "qemu-system-x86_64", KVM: true})
	if ctx.Err() != nil {
		return exitcode.ErrInterrupted
	}
	for _, f := range found {
		if f.Level != doctor.OK {
			w.printf("  %s: %s: %s", f.Level, f.Check, f.What)
			if f.Cure != "" {
				w.printf("      -> %s", f.Cure)
			}
		}
	}
	if !doctor.Healthy(found) {
		return errors.New("colod cannot work on this host yet: correct what is marked bad, and run colod setup again")
	}
	return nil
}

// askHost finds the name, address and bridge of this host. reached is the address from which it
// reaches the first host, if that is known.
func (w *Wizard) askHost(ctx context.Context, reached string) (n setup.LocalHost, err error) {
	if n, err = w.askNameAndAddress(ctx, reached); err != nil {
		return n, err
	}
	if name := hostnet.FindBond(n.Address); name != "" {
		n.Timeout = hostnet.BondTimeout
		w.printf("%s is on the bond %s. heartbeat.timeout will be %s, so that a pulled cable does not count as a lost host.", n.Address, name, n.Timeout)
	}
	bridges, err := setup.Bridges("/sys")
	if err != nil {
		return n, err
	}
	if w.Bridge != "" {
		n.Bridge = w.Bridge
	} else if len(bridges) == 0 {
		return n, errors.New(`this host has no bridge for VMs. "The bridge" in /usr/share/doc/colod/docs/install.md shows how to make one. Then run colod setup again`)
	} else if n.Bridge, err = w.ask(ctx, "Bridge for VMs"+formatChoices(bridges), bridges[0]); err != nil {
		return n, err
	}
	return n, netfilter.CheckBridge(n.Bridge)
}

// askNameAndAddress is askHost without the bridge, which a witness does not need.
func (w *Wizard) askNameAndAddress(ctx context.Context, reached string) (n setup.LocalHost, err error) {
	if n.Name = w.Name; n.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return n, err
		}
		host, _, _ = strings.Cut(host, ".")
		if n.Name, err = w.ask(ctx, "Name of this host", host); err != nil {
			return n, err
		}
	}
	if err := setup.CheckName(n.Name); err != nil {
		return n, exitcode.UsageError(err)
	}
	all, err := setup.Addresses()
	if err != nil {
		return n, err
	}
	def := reached
	if def == "" && len(all) > 0 {
		def = all[0]
	}
	if n.Address = w.Address; n.Address == "" {
		if def == "" {
			return n, errors.New("this host has no address for other hosts: configure its network first")
		}
		if n.Address, err = w.ask(ctx, "Its address for the other hosts"+formatChoices(all), def); err != nil {
			return n, err
		}
	}
	if !slices.Contains(all, n.Address) {
		return n, exitcode.UsageError(fmt.Errorf("%s is not an address of this host; there are: %s", n.Address, cmp.Or(strings.Join(all, ", "), "none")))
	}
	return n, nil
}

// formatChoices lists the possible answers to a question, if there are several.
func formatChoices(all []string) string {
	if len(all) < 2 {
		return ""
	}
	return " (" + strings.Join(all, ", ") + ")"
}

// configureHost writes the files of this host, and starts colod.
func (w *Wizard) configureHost(ctx context.Context, n setup.LocalHost, g *setup.Grant) error {
	files := setup.HostFiles(n, g)
	if _, err := config.Parse(setup.Config, files[len(files)-1].Data); err != nil {
		return err
	}
	if err := setup.Write("/", files); err != nil {
		return err
	}
	w.printf("Wrote %s and the certificates next to it.", setup.Config)
	return client.Systemctl(ctx, "enable", "--now", "colod")
}

// awaitConnection waits until the daemon reaches etcd and the other host. It returns the hosts that
// are up.
func (w *Wizard) awaitConnection(ctx context.Context, other string) ([]string, error) {
	last := errors.New("colod does not answer yet")
	for {
		cl, err := w.Daemon.FetchCluster(ctx)
		if err == nil {
			err = w.checkWitness(ctx, cl)
		}
		switch {
		case ctx.Err() != nil: // keep the last reason
		case err != nil:
			last = err
		default:
			if up := listPeersUp(cl); slices.Contains(up, other) && !slices.ContainsFunc(cl.Nodes, isStarting) {
				w.warnOfVendors(cl)
				return up, nil
			}
			last = errors.New(other + " does not answer; colod needs port 7420, TCP and UDP, between the hosts")
		}
		if bounded.Sleep(ctx, 500*time.Millisecond) != nil {
			return nil, last
		}
	}
}

// isStarting reports whether a host has not described its processor yet.
func isStarting(n api.ClusterNode) bool { return n.Up && n.Colod != "" && len(n.Accel) == 0 }

func (w *Wizard) warnOfVendors(cl *api.Cluster) {
	for i, a := range cl.Nodes {
		for _, b := range cl.Nodes[:i] {
			if hardware.VendorsDiffer(a.CPU, b.CPU) {
				w.printf("Warning: hosts %s and %s will not protect each other's new VMs, because %s; %s.", b.Name, a.Name, hardware.VendorRisk, hardware.VendorCure)
			}
		}
	}
}

// listPeersUp returns the other hosts that are up.
func listPeersUp(cl *api.Cluster) (up []string) {
	for _, n := range cl.Nodes {
		if n.Name != cl.Node && n.Up {
			up = append(up, n.Name)
		}
	}
	return up
}

// finish waits up to two minutes for the connections, and reports them.
func (w *Wizard) finish(ctx context.Context, name, other string) error {
	w.printf("Waiting until the hosts are connected.")
	wait, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	up, err := w.awaitConnection(wait, other)
	if ctx.Err() != nil {
		return exitcode.ErrInterrupted
	}
	if err != nil {
		return addWitnessAdvice(fmt.Errorf("colod runs here, but is not connected: %w. See colod host list, and journalctl -u colod on both hosts", err))
	}
	return w.reportConnected(name, up)
}

// reportConnected reports success. On the first host it names the next commands.
func (w *Wizard) reportConnected(name string, up []string) error {
	next := []string{"colod trial", "colod protect VM", "colod create VM"}
	if w.PrintJSON != nil {
		w.PrintJSON(map[string]any{"node": name, "connected": up, "next": next})
		return nil
	}
	w.printf("Host %s is connected to host %s and to etcd.", name, strings.Join(up, ", host "))
	if !w.joining && len(w.lost) == 0 && w.HostName == "" {
		w.printf("\nNext:\n\n    %-18s tries the hosts with a temporary VM\n    %-18s protects an existing VM\n    %-18s makes a new VM", next[0], next[1], next[2])
	}
	return nil
}
