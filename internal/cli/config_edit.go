package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/spf13/cobra"

	"colod/coordinator/config"
	"colod/internal/admin/doctor"
	"colod/internal/util/atomicfile"
	"colod/internal/util/termsafe"
)

// configChange is what the commands that change a configuration file answer with --json.
type configChange struct {
	File     string           `json:"file"`
	Node     string           `json:"node"`
	Pair     string           `json:"pair"`
	Changed  bool             `json:"changed"`
	Backup   string           `json:"backup,omitempty"`
	Findings []doctor.Finding `json:"findings,omitempty"` // of this host, with --check
	Free     int64            `json:"free,omitempty"`     // bytes for images, with --check
}

func (c *cli) configAddCommand() *cobra.Command {
	var file, replace string
	var check bool
	cmd := &cobra.Command{
		Use:   "add [ENTRY]",
		Short: "Add a pair to the configuration file",
		Long: `Add puts an entry, as colod import prints it, at the end of the list pairs. It reads the entry from
a file or from standard input. All other text of the configuration stays as it is. The old file is
kept beside the new one, with ~ behind its name. Restart colod afterwards.

With --check it changes nothing, and says whether this host can run the guest.`,
		Example: `  colod config add web1.yaml
  ssh b colod config add <web1.yaml`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := cmd.InOrStdin()
			if len(args) == 1 && args[0] != "-" {
				f, err := os.Open(args[0])
				if err != nil {
					return usageError(err)
				}
				defer f.Close()
				in = f
			}
			entry, err := io.ReadAll(io.LimitReader(in, 1<<20))
			if err != nil {
				return fmt.Errorf("read the entry: %w", err)
			}
			change, err := addPair(cmd.Context(), file, string(entry), replace, check)
			if err != nil {
				return usageError(err)
			}
			if c.json {
				c.printJSON(change)
				return nil
			}
			for _, f := range change.Findings {
				if f.Level != doctor.OK {
					fmt.Fprintf(c.out, "%s: %s: %s; %s\n", f.Level, f.Check, termsafe.Line(f.What), termsafe.Line(f.Cure))
				}
			}
			return c.changedConfig(change, "has pair "+change.Pair)
		},
	}
	cmd.Flags().StringVar(&file, "config", defaultConfig, "configuration file")
	cmd.Flags().BoolVar(&check, "check", false, "only look whether this host can run the guest")
	cmd.Flags().StringVar(&replace, "replace", "", "pair that is removed first, if it is there and has the same nodes")
	return cmd
}

func (c *cli) configRemoveCommand() *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use:   "remove PAIR",
		Short: "Remove a pair from the configuration file",
		Long: `Remove takes a pair out of the list pairs. The guest's images stay. All other text of the
configuration stays as it is, and the old file is kept beside the new one, with ~ behind its name.
Restart colod afterwards.`,
		Example: "  colod config remove web1",
		Args:    rangeArgs(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			change, err := removePair(file, args[0])
			if err != nil {
				return usageError(err)
			}
			if c.json {
				c.printJSON(change)
				return nil
			}
			return c.changedConfig(change, "no longer has pair "+change.Pair)
		},
	}
	cmd.Flags().StringVar(&file, "config", defaultConfig, "configuration file")
	return cmd
}

func (c *cli) changedConfig(change *configChange, what string) error {
	if !change.Changed {
		_, err := fmt.Fprintf(c.out, "%s: nothing was changed\n", change.File)
		return err
	}
	_, err := fmt.Fprintf(c.out, "%s %s; the file of before is %s\n", change.File, termsafe.Line(what), change.Backup)
	fmt.Fprintln(c.err, "next: systemctl restart colod")
	return err
}

// examine looks at this host; tests have another one.
var examine = doctor.Run

// addPair adds an entry to a configuration file, or with check only looks what would come of it. It may take the place of another pair,
// which has to have the same nodes.
func addPair(ctx context.Context, file, entry, replace string, check bool) (*configChange, error) {
	if !check {
		unlock, err := atomicfile.Lock(file)
		if err != nil {
			return nil, fmt.Errorf("read configuration: %w", err)
		}
		defer unlock()
	}
	old, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	was, err := config.LoadToExtend(file)
	if err != nil {
		return nil, err
	}
	gone := slices.IndexFunc(was.Pairs, func(p config.Pair) bool { return p.Name == replace })
	if gone >= 0 {
		if old, err = config.RemovePair(file, old, replace); err != nil {
			return nil, err
		}
	}
	text, err := config.AddPair(file, old, entry)
	if err != nil {
		return nil, err
	}
	cfg, err := config.CheckText(file, text, thisHost(ctx))
	if err != nil {
		return nil, err
	}
	p := cfg.Pairs[len(cfg.Pairs)-1]
	if gone >= 0 && !slices.EqualFunc(was.Pairs[gone].Nodes, p.Nodes, func(a, b config.PairNode) bool { return a.Name == b.Name }) {
		return nil, fmt.Errorf("%s describes a pair %s of other nodes", file, replace)
	}
	change := &configChange{File: file, Node: was.Node, Pair: p.Name}
	if !check {
		change.Changed = true
		change.Backup, err = rewrite(file, text)
		return change, err
	}
	cfg.Pairs = []config.Pair{p} // the others run already, and have their memory
	change.Findings = examine(ctx, doctor.Options{Config: cfg})
	if len(p.Disks) > 0 {
		var st syscall.Statfs_t
		if err := syscall.Statfs(filepath.Dir(p.Disks[0].Path), &st); err != nil {
			return nil, fmt.Errorf("%s: %w", filepath.Dir(p.Disks[0].Path), err)
		}
		change.Free = int64(st.Bavail) * st.Bsize
	}
	return change, nil
}

func removePair(file, name string) (*configChange, error) {
	unlock, err := atomicfile.Lock(file)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	defer unlock()
	old, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read configuration: %w", err)
	}
	text, err := config.RemovePair(file, old, name)
	if err != nil {
		return nil, err
	}
	change := &configChange{File: file, Pair: name, Changed: true}
	change.Backup, err = rewrite(file, text)
	if cfg, err := config.LoadToExtend(file); err == nil {
		change.Node = cfg.Node
	}
	return change, err
}

// rewrite replaces a configuration file by one with the same owner and rights, and keeps the old one.
// The caller holds the lock of the file.
func rewrite(file string, text []byte) (backup string, err error) {
	if file, err = filepath.EvalSymlinks(file); err != nil {
		return "", err
	}
	st, err := os.Stat(file)
	if err != nil {
		return "", err
	}
	f, err := os.CreateTemp(filepath.Dir(file), atomicfile.Leftover(file))
	if err != nil {
		return "", err
	}
	defer func() {
		if err != nil {
			os.Remove(f.Name())
		}
	}()
	owner, _ := st.Sys().(*syscall.Stat_t)
	_, err = f.Write(text)
	if err = errors.Join(err, f.Chown(int(owner.Uid), int(owner.Gid)), f.Chmod(st.Mode().Perm()), f.Sync(), f.Close()); err != nil {
		return "", err
	}
	backup = file + "~"
	if err = os.Remove(backup); err != nil && !errors.Is(err, os.ErrNotExist) {
		return "", err
	}
	if err = os.Link(file, backup); err != nil {
		return "", err
	}
	if err = os.Rename(f.Name(), file); err != nil {
		return "", err
	}
	return backup, atomicfile.SyncDir(filepath.Dir(file))
}
