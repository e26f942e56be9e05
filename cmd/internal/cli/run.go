package cli

import (
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/mattn/go-isatty"
	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"colod/coordinator"
	"colod/coordinator/config"
	"colod/coordinator/host"
	"colod/coordinator/host/systemd"
	"colod/internal/util/bounded"
	"colod/internal/util/termsafe"
)

func (c *cli) runCommand() *cobra.Command {
	var path string
	var withVMs bool
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run the daemon of this host",
		Long: `Run starts, adopts and protects the VMs of the configuration. It ends on
SIGTERM or SIGINT. VMs then keep running unprotected, unless --with-guests is
given. If the host is being shut down, run first moves its VMs to other hosts, as
colod host handover does. Logs go to standard error.

It ends with exit status 78 if the configuration is wrong. Service managers should not
restart it then (systemd: RestartPreventExitStatus=78).`,
		Example: `  colod run
  colod run --config ./colod.yaml`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg, err := config.Load(path)
			if err != nil {
				return configError(err)
			}
			log, flush, err := newLogger(cfg.Log, c.err)
			if err != nil {
				return configError(err)
			}
			defer flush()
			signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // or the end of the log's reader would end colod
			_ = host.RaisePriority()                                // the host reports a failure as a fallback
			self, err := os.Executable()
			if err != nil {
				return fmt.Errorf("find this program: %w", err)
			}
			d, err := coordinator.NewDaemon(coordinator.Options{
				Config: cfg, Version: c.buildVersion(), Log: log, WithVMs: withVMs, Notify: systemd.Notify,
				HostEnds: systemd.HostEnds, Heartbeats: []string{self, heartbeatProcess}, Program: self,
			})
			if err != nil {
				return err
			}
			return d.Run(cmd.Context())
		},
	}
	cmd.Flags().StringVarP(&path, "config", "c", defaultConfig, "configuration file")
	cmd.Flags().BoolVar(&withVMs, "with-guests", false, "when the daemon is stopped, shut down the VMs whose primary is here")
	return cmd
}

// newLogger makes the daemon's logger.
func newLogger(l config.Log, w io.Writer) (log zerolog.Logger, flush func(), err error) {
	level, err := zerolog.ParseLevel(l.Level)
	if err != nil {
		return zerolog.Nop(), nil, fmt.Errorf("log level: %w", err)
	}
	format := l.Format
	if format == "auto" {
		format = "json"
		if f, ok := w.(*os.File); ok && isatty.IsTerminal(f.Fd()) {
			format = "console"
		}
	}
	zerolog.TimeFieldFormat = time.RFC3339Nano
	if format == "console" {
		f, ok := w.(*os.File)
		w = zerolog.ConsoleWriter{Out: w, TimeFormat: "15:04:05.000000", NoColor: !ok || !isatty.IsTerminal(f.Fd()),
			FormatPrepare: func(line map[string]any) error { // other values are quoted where they need it
				if s, ok := line[zerolog.MessageFieldName].(string); ok {
					line[zerolog.MessageFieldName] = termsafe.Line(s)
				}
				return nil
			}}
	}
	queue := &bounded.Writer{Out: w, Lost: func(lines int) []byte {
		return fmt.Appendf(nil, `{"level":"warn","lost":%d,"time":%q,"message":"lines are missing, because the log did not take them"}`+"\n",
			lines, time.Now().Format(time.RFC3339Nano))
	}}
	summary := newRepeatFilter(queue)
	if w = queue; level > zerolog.DebugLevel {
		w = summary
	}
	return zerolog.New(w).Level(level).With().Timestamp().Logger(), func() { summary.Flush(); queue.Flush() }, nil
}
