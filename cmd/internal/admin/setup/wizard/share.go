package wizard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"time"

	"colod/cmd/internal/admin/renewal"
	"colod/cmd/internal/admin/setup"
	"colod/coordinator/config"
	"colod/internal/certs"
)

// This file copies the certificate authorities with their keys to a second host, so that either
// host can renew certificates and replace the other. They travel in a grant, the first host's
// answer to a machine that joins (setup.Grant). The file also finds the lost hosts, which a new
// host may replace.

func (w *Wizard) checkShareOptions() error {
	if w.Share && (w.AddHost || w.RenewWitness || w.WitnessSSH != "" || len(w.Etcd) > 0) {
		return errors.New("--share only copies the authorities: use it without the options for a new host, the witness and etcd")
	}
	return nil
}

// saveKeys stores the authorities where the renewal looks for them, whatever --ca-dir is.
func (w *Wizard) saveKeys(keys *setup.Keys) error {
	if keys == nil {
		return errors.New("the first host has not sent the authorities")
	}
	dir, err := setup.FindCADir()
	if err != nil {
		return err
	}
	if err := keys.Save(dir); err != nil {
		return fmt.Errorf("store the authorities: %w", err)
	}
	if w.joining || w.CADir != "" {
		w.printf("This host holds the authorities in %s, for root only.", dir)
	}
	return nil
}

// saveKeysOnNewHost is saveKeys for a host without a configuration, which uses no authorities. It
// may have some from a colod setup that was typed here by mistake.
func (w *Wizard) saveKeysOnNewHost(keys *setup.Keys) error {
	if err := w.saveKeys(keys); !errors.Is(err, setup.ErrOtherSetup) {
		return err
	}
	dir, err := setup.FindCADir()
	if err != nil {
		return err
	}
	aside := dir + time.Now().Format(".20060102-150405")
	if err := os.Rename(dir, aside); err != nil {
		return fmt.Errorf("set the authorities of another setup aside: %w", err)
	}
	w.printf("%s held the authorities of another setup, and is now %s. Delete it if no host uses them.", dir, aside)
	return w.saveKeys(keys)
}

// findGroup returns the name of the hosts on the witness, or "" if it is not known. Authorities
// that were never shared may lack the name, and are on the host that gave it.
func (w *Wizard) findGroup(self string) string {
	own, _ := setup.FindCADir()
	if w.CADir == "" && !setup.IsShared(own) {
		return self
	}
	return cmp.Or(setup.ReadGroup(cmp.Or(w.CADir, own)), setup.ReadGroup(own))
}

// recordSharing notes that another host has the authorities. That host is complete by now, so
// nothing here fails the setup.
func (w *Wizard) recordSharing(cluster *setup.Cluster) {
	if err := w.saveKeys(cluster.Keys()); err != nil {
		w.printf("WARNING: this host will not renew its certificates automatically: %v", err)
	}
}

// receiveAuthorities fetches the authorities for a host that is set up already.
func (w *Wizard) receiveAuthorities(ctx context.Context, code setup.Code) error {
	cfg, err := config.LoadToExtend(setup.Config)
	if err != nil {
		return fmt.Errorf("this line is for a host that is set up already: %w", err)
	}
	first := ""
	err = w.fetchGrant(ctx, code, setup.LocalHost{Name: cfg.Node, Address: setup.Towards(code)}, func(g *setup.Grant) error {
		if first = g.First; g.Keys == nil || !certs.Trusts(cfg.TLS.CA, g.Keys.Hosts.Cert) {
			return fmt.Errorf("%s belongs to another site: its authority is not the one in %s", first, cfg.TLS.CA)
		}
		return w.saveKeys(g.Keys)
	})
	if err != nil {
		return err
	}
	return w.reportShared(cfg.Node, first)
}

func (w *Wizard) reportShared(name, other string) error {
	if w.PrintJSON != nil {
		w.PrintJSON(map[string]any{"node": name, "shared": other})
	} else if !w.joining {
		w.printf("Hosts %s and %s hold the authorities. Either one can now replace the other, and both renew their certificates.", name, other)
	}
	return nil
}

// adviseSharing warns of a site whose authorities are on one host only.
func (w *Wizard) adviseSharing(cfg *config.Config) {
	if what, fix := renewal.CheckSharing(cfg); what != "" {
		w.printf("WARNING: %s. To fix this, %s", what, fix)
	}
}

// findLostHosts returns the IP addresses of the known hosts that do not answer, by name.
func (w *Wizard) findLostHosts(ctx context.Context) map[string]string {
	cl, err := w.Daemon.FetchCluster(ctx)
	if err != nil { // colod does not run here yet
		return nil
	}
	lost := map[string]string{}
	for _, n := range cl.Nodes {
		host, _, _ := net.SplitHostPort(n.Address)
		if ip := net.ParseIP(host); !n.Up && ip.IsGlobalUnicast() {
			lost[n.Name] = ip.String()
		}
	}
	return lost
}

// noteLostHosts names the lost hosts, if the one that has joined replaces none of them.
func (w *Wizard) noteLostHosts(joined string) {
	if w.lost[joined] != "" {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(w.lost)) {
		w.printf("%[1]s still does not answer. %[2]s is a further host, and runs copies of its VMs. If %[1]s is gone for good: colod host remove %[1]s", name, joined)
	}
}
