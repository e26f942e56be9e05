package wizard

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"colod/cmd/internal/admin/renewal"
	"colod/cmd/internal/admin/setup"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/coordinator/driver/storage"
	"colod/coordinator/site"
)

// Undo removes what setup has written on this machine, a host or a witness with Debian's etcd.
func (w *Wizard) Undo(ctx context.Context) error {
	if os.Geteuid() != 0 {
		return errNotRoot
	}
	there, err := fileExists(setup.Config)
	if err != nil {
		return err
	}
	if there {
		return w.undoHost(ctx)
	}
	return w.undoWitness(ctx)
}

func (w *Wizard) undoHost(ctx context.Context) error {
	cfg, err := site.LoadConfig(setup.Config) // the file still has the entries of deleted VMs
	if err != nil {
		return err
	}
	if cfg.Arbiter.Etcd == nil {
		return fmt.Errorf("%s was not written by colod setup: its witness is not etcd", setup.Config)
	}
	h := renewal.Host{Config: site.FollowWitness(cfg)}
	if err := checkUnneeded(cfg, func() bool { return h.IsShutOut(ctx) }); err != nil {
		return err
	}
	if err := client.Systemctl(ctx, "stop", "colod"); err != nil { // it is enabled by its package, and does not start without a configuration
		return err
	}
	address, _, err := net.SplitHostPort(cfg.Listen)
	if err != nil {
		return err
	}
	local := setup.LocalHost{Name: cfg.Node, Address: address, Bridge: cfg.Spare.Bridge, Timeout: cfg.Heartbeat.Timeout.D()}
	kept, err := setup.UndoHost("/", local, cfg.Arbiter.Etcd.Endpoints)
	if err != nil {
		return err
	}
	inventory := storage.ListHostInventory(cfg)
	left, err := setup.CleanStateDir(cfg.StateDir)
	if err != nil {
		w.printInventory(inventory) // the notes from which it was made may be gone
		return err
	}
	if w.PrintJSON != nil {
		w.PrintJSON(map[string]any{"undone": cfg.Node, "kept": kept, "left": left, "only_here": inventory})
		return nil
	}
	w.printf("%s is no host of colod any more. The package is still installed.", cfg.Node)
	if kept != "" {
		w.printf("The configuration is not as setup writes it, and is kept: %s. So are the certificates and keys next to it.", kept)
	}
	if len(left) > 0 {
		w.printf("These files were not written by setup, and stay: %s", strings.Join(left, ", "))
	}
	w.printInventory(inventory)
	if dir, err := w.findCADir(); err == nil {
		if there, _ := fileExists(dir); there {
			w.printf("The authorities are still in %s. When no other host uses them: rm -r %[1]s", dir)
		}
	}
	return nil
}

func (w *Wizard) printInventory(inventory []api.KeptImage) {
	for _, item := range inventory {
		w.printf("Save %s before you erase this host, if you need it: %s.", item.Path, item.Reason)
	}
}

// checkUnneeded returns an error while the host has VMs, and says how to get rid of them.
func checkUnneeded(cfg *config.Config, isShutOut func() bool) error {
	// A spare host may run the copy of a VM that it has no entry of.
	found, err := filepath.Glob(filepath.Join(cfg.RunDir, "vm", "*", "vm.json"))
	if err != nil {
		return err
	}
	var running, entries []string
	for _, f := range found {
		running = append(running, filepath.Base(filepath.Dir(f)))
	}
	for _, p := range cfg.Pairs {
		entries = append(entries, p.Name)
	}
	if len(entries) == 0 {
		entries = running
	}
	switch {
	case len(entries) == 0:
		return nil
	case !isShutOut():
		return fmt.Errorf("this host is needed for %s: first run colod host remove %s, or delete the VMs; nothing was changed", strings.Join(entries, ", "), cfg.Node)
	case len(running) > 0:
		return fmt.Errorf("the site no longer admits this host, but QEMU may still run here for %s. Check with colod status on another host that you do not need these copies. "+
			"Then reboot this machine, and run this command again; nothing was changed", strings.Join(running, ", "))
	}
	return nil // a host that was off during its removal still has the VMs' entries
}

func (w *Wizard) undoWitness(ctx context.Context) error {
	done, err := setup.UndoWitness("/")
	if err != nil {
		return err
	}
	if !done {
		return fmt.Errorf("there is nothing of colod setup here: neither %s nor its settings of etcd; a witness with colod-witness ends with 'colod-witness remove'", setup.Config)
	}
	if err := removeFollower(ctx); err != nil {
		return err
	}
	if err := client.Systemctl(ctx, "restart", "etcd"); err != nil {
		return err
	}
	if w.PrintJSON != nil {
		w.PrintJSON(map[string]any{"undone": "witness", "left": []string{setup.EtcdData}})
		return nil
	}
	w.printf("This machine is no witness any more, and etcd has its defaults. The old data are still in %s.", setup.EtcdData)
	return nil
}
