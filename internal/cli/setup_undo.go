package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/internal/admin/setup"
)

// undo takes back what setup has done on this machine, a host or a witness with Debian's etcd.
func (s *setting) undo(ctx context.Context, args []string) error {
	if len(args) > 0 {
		return usageError(errors.New("--undo takes no code: run it on each machine that it is for"))
	}
	if os.Geteuid() != 0 {
		return errors.New("run colod setup as root")
	}
	there, err := exists(setup.Config)
	if err != nil {
		return err
	}
	if there {
		return s.undoHost(ctx)
	}
	return s.undoWitness(ctx)
}

func (s *setting) undoHost(ctx context.Context) error {
	cfg, err := config.LoadToExtend(setup.Config)
	if err != nil {
		return err
	}
	if cfg.Arbiter.Etcd == nil {
		return fmt.Errorf("%s is not of colod setup: its arbiter is not etcd", setup.Config)
	}
	pairs := make([]string, len(cfg.Pairs))
	for i, p := range cfg.Pairs {
		pairs[i] = p.Name
	}
	if len(pairs) == 0 { // a spare host may run the copy of a guest that it has no description of
		found, err := filepath.Glob(filepath.Join(cfg.RunDir, "vm", "*", "vm.json"))
		if err != nil {
			return err
		}
		for _, f := range found {
			pairs = append(pairs, filepath.Base(filepath.Dir(f)))
		}
	}
	if len(pairs) > 0 {
		return fmt.Errorf("this host is for %s: shut the guest down or hand it over, and take it out with 'colod config remove'; nothing was changed", strings.Join(pairs, ", "))
	}
	if err := systemctl(ctx, "stop", "colod"); err != nil { // it is enabled by its package, and does not start without a configuration
		return err
	}
	address, _, err := net.SplitHostPort(cfg.Listen)
	if err != nil {
		return err
	}
	kept, err := setup.UndoHost("/", setup.Node{Name: cfg.Node, Address: address, Bridge: cfg.Spare.Bridge}, cfg.Arbiter.Etcd.Endpoints)
	if err != nil {
		return err
	}
	left, err := forget(cfg.StateDir)
	if err != nil {
		return err
	}
	if s.json {
		s.printJSON(map[string]any{"undone": cfg.Node, "kept": kept, "left": left})
		return nil
	}
	s.say("%s is no host of colod any more. The package is still installed.", cfg.Node)
	if kept != "" {
		s.say("The configuration is not as setup writes it, and is kept: %s. So are the certificates and keys beside it.", kept)
	}
	if len(left) > 0 {
		s.say("These files are not of setup, and stay: %s", strings.Join(left, ", "))
	}
	if dir, err := s.caDir(); err == nil {
		if there, _ := exists(dir); there {
			s.say("The authorities are still in %s. When no other host uses them: rm -r %[1]s", dir)
		}
	}
	return nil
}

// forget removes what a node without pairs has written into its state directory, and returns what is left.
func forget(dir string) (left []string, err error) {
	for _, name := range []string{"arbiter.id", "audit.log", "notify", "certificates", "events", "checkpoints", "trial"} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return nil, err
		}
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name()); unix.Rmdir(path) != nil { // only if it is an empty directory
			left = append(left, path)
		}
	}
	return left, err
}

func (s *setting) undoWitness(ctx context.Context) error {
	done, err := setup.UndoWitness("/")
	if err != nil {
		return err
	}
	if !done {
		return fmt.Errorf("there is nothing of colod setup here: neither %s nor its settings of etcd; a witness with colod-witness ends with 'colod-witness remove'", setup.Config)
	}
	if err := systemctl(ctx, "restart", "etcd"); err != nil {
		return err
	}
	if s.json {
		s.printJSON(map[string]any{"undone": "witness", "left": []string{setup.EtcdData}})
		return nil
	}
	s.say("This machine is no witness any more, and etcd has its defaults. The old data are still in %s.", setup.EtcdData)
	return nil
}
