// Command colod-witness runs etcd for colod's hosts on a small third machine: backed up, compacted
// and with the hosts' certificates.
//
// It is one static program in a Go module of its own, so that etcd's server is no dependency of
// colod. Each group of hosts has a process, an authority, a port and data of its own.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/flaghelp"
	"colod/internal/util/termsafe"
)

// version is set by the build (-ldflags "-X main.version=...").
var version = "devel"

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := command(os.Stdout).ExecuteContext(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "colod-witness: "+termsafe.Text(err.Error()))
		os.Exit(1)
	}
}

// standardDir is where the service has its data.
const standardDir = "/var/lib/colod-witness"

// invocation is one run of the program.
type invocation struct {
	out  io.Writer
	dir  string
	json bool
}

func command(out io.Writer) *cobra.Command {
	log.SetFlags(0) // systemd adds the time
	w := &invocation{out: out}
	root := &cobra.Command{
		Use:   "colod-witness",
		Short: "The third vote of colod's hosts",
		Long: `colod-witness decides which host continues when two hosts of colod lose each other. It runs
etcd on a small third machine, and serves several groups of hosts. None of them can read or
change what another one keeps here.

To begin, run colod setup on the first host, and type the line that it shows here.`,
		Version: fmt.Sprintf("%s (%s, %s/%s)", version, runtime.Version(), runtime.GOOS, runtime.GOARCH),
		Args:    cobra.NoArgs, SilenceUsage: true, SilenceErrors: true,
	}
	root.SetOut(out)
	flaghelp.Simplify(root)
	root.PersistentFlags().StringVar(&w.dir, "dir", standardDir, "directory of the data")
	root.AddCommand(w.setupCommand(), w.runCommand(), w.statusCommand(), w.restoreCommand(), w.removeCommand(), w.licensesCommand())
	return root
}

func (w *invocation) say(format string, a ...any) {
	fmt.Fprintln(w.out, termsafe.Text(fmt.Sprintf(format, a...)))
}

func first(args []string) string {
	if len(args) == 0 {
		return ""
	}
	return args[0]
}

func (w *invocation) runCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "run [HOSTS]",
		Short: "Serve a group of hosts in the foreground, for machines without systemd",
		Long: `Run serves a group of hosts until it is interrupted. HOSTS is the group's name in
colod-witness status, and can be left out if there is one group only.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := choose(w.dir, first(args))
			if err != nil {
				return err
			}
			return s.serve(cmd.Context(), func() {})
		},
	}
}

func (w *invocation) restoreCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "restore HOSTS [BACKUP]",
		Short: "Replace the data by a backup",
		Long: `Restore replaces the data of a group of hosts by their newest backup, or by the file BACKUP.
The old data stays next to the new ones.

If a host has taken over since the backup, colod may report on the hosts that the record went back,
and show what to run there.`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := choose(w.dir, args[0])
			if err != nil {
				return err
			}
			if w.managed() && installed() {
				if err := systemctl(cmd.Context(), "stop", s.unit()); err != nil {
					return err
				}
			}
			was, err := s.restore(first(args[1:]), time.Now())
			if was != "" {
				w.say("The old data are in %s.", was)
			}
			if w.managed() { // with the old data if there was an error; also on a new machine
				return errors.Join(err, s.install(cmd.Context()))
			}
			if err == nil {
				w.say("Start the witness: colod-witness run %s --dir %s", s.name(), w.dir)
			}
			return err
		},
	}
}
