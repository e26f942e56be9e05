package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/admin/doctor"
	"colod/internal/admin/setup"
	"colod/internal/util/termsafe"
	"colod/netfilter"
)

// setting is one run of colod setup.
type setting struct {
	*cli
	saying               sync.Mutex
	to                   io.Writer // for people
	answers              *bufio.Reader
	yes                  bool
	name, address        string
	bridge, dir          string
	valid                time.Duration
	port                 int
	etcd                 []string
	etcdCA, cert, key    string
	hostSSH, witnessSSH  string
	witnessProgram       string
	witness              bool   // only the witness, for a new certificate
	witnessAt            string // its address, if the hosts use it already
	another, interactive bool
	undone               bool // --undo
	joins                bool // this is not the first host
}

func (c *cli) setupCommand() *cobra.Command {
	s := &setting{cli: c}
	cmd := &cobra.Command{
		Use:   "setup [CODE]",
		Short: "Set up two hosts and their witness",
		Long: `Setup takes fresh hosts to a running colod. On the first host it checks the host, makes the
certificates and shows one line for each of the other machines: the second host, and the
witness, a small machine with the program colod-witness or with Debian's etcd. Type the lines
there. Setup waits until all of them are connected.

Each question has a default, and a flag. Nothing is asked with --yes or without a terminal.
Setup installs no packages, changes no network, and replaces no configuration. Ctrl-C ends it.
Run it again to continue, and later to add a host.

The other machines connect to TCP port 7419 of the first host. A code is valid once. The
authorities' keys stay on the first host, in colod-ca in root's home directory.
With - in place of CODE, setup reads the code from standard input, where no other user sees it.

With --undo it removes from this machine what setup has written. It refuses on a host with a pair.

With --json, setup prints an object with the lines to type, and one with the result.`,
		Example: `  colod setup
  colod setup --ssh b --witness-ssh m --yes
  colod setup --ssh b --witness-ssh m --witness-program colod-witness-1.0.0-linux-arm64
  colod setup --witness
  colod setup --etcd https://198.51.100.3:2379 --etcd-ca ca.pem --etcd-cert a.pem --etcd-key a.key`,
		Args: rangeArgs(0, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			s.to = c.out
			if c.json {
				s.to = c.err
			}
			s.answers = bufio.NewReader(cmd.InOrStdin())
			in, ok := cmd.InOrStdin().(*os.File)
			s.interactive = ok && isTerminal(in) && !s.yes && !c.json
			if s.undone {
				return s.undo(cmd.Context(), args)
			}
			if len(args) == 0 {
				return s.first(cmd.Context())
			}
			code, err := setup.ReadCode(args[0], s.answers)
			if err != nil {
				return usageError(err)
			}
			if os.Geteuid() != 0 {
				return errors.New("run colod setup as root")
			}
			s.joins = true
			if code.Role == setup.Witness {
				return s.joinWitness(cmd.Context(), code)
			}
			return s.joinHost(cmd.Context(), code)
		},
	}
	c.socketFlag(cmd)
	f := cmd.Flags()
	f.BoolVar(&s.yes, "yes", false, "ask nothing: take the defaults")
	f.StringVar(&s.name, "name", "", "this host's name in colod (default: its host name)")
	f.StringVar(&s.address, "address", "", "this host's address for the other hosts")
	f.StringVar(&s.bridge, "bridge", "", "this host's bridge for guests")
	f.StringVar(&s.hostSSH, "ssh", "", "set up the second host over ssh, as root: its name for ssh")
	f.StringVar(&s.witnessSSH, "witness-ssh", "", "set up the witness over ssh, as root: its name for ssh")
	f.StringVar(&s.witnessProgram, "witness-program", "", "with --witness-ssh: file of colod-witness for that machine's processor; else it needs Debian's etcd-server")
	f.BoolVar(&s.witness, "witness", false, "show a line that renews the certificate of the witness")
	f.StringSliceVar(&s.etcd, "etcd", nil, "use this running etcd in place of a witness: https://ADDRESS:PORT, several with commas")
	f.StringVar(&s.etcdCA, "etcd-ca", "", "with --etcd: certificate of its authority")
	f.StringVar(&s.cert, "etcd-cert", "", "with --etcd: certificate for the hosts")
	f.StringVar(&s.key, "etcd-key", "", "with --etcd: key of that certificate")
	f.BoolVar(&s.another, "add", false, "add a host to those that are connected")
	f.BoolVar(&s.undone, "undo", false, "take this machine back to where only packages are installed")
	f.DurationVar(&s.valid, "valid", time.Hour, "how long the codes are valid, and setup waits")
	f.IntVar(&s.port, "port", setup.Port, "TCP port for the other machines while setup runs")
	f.StringVar(&s.dir, "ca-dir", "", "directory of the authorities (default: colod-ca in the home directory)")
	return cmd
}

func (s *setting) say(format string, a ...any) {
	s.saying.Lock()
	defer s.saying.Unlock()
	fmt.Fprintln(s.to, termsafe.Text(fmt.Sprintf(format, a...)))
}

// ask shows a question with its default, which counts where nobody is asked.
func (s *setting) ask(ctx context.Context, question, def string) (string, error) {
	if !s.interactive {
		return def, nil
	}
	fmt.Fprintf(s.to, "%s [%s]: ", question, def)
	type answer struct {
		text string
		err  error
	}
	read := make(chan answer, 1)
	go func() {
		text, err := s.answers.ReadString('\n')
		read <- answer{text, err}
	}()
	select {
	case <-ctx.Done():
		fmt.Fprintln(s.to)
		return "", errInterrupted
	case a := <-read:
		if a.err != nil && !errors.Is(a.err, io.EOF) {
			return "", fmt.Errorf("read the answer: %w", a.err)
		}
		if text := strings.TrimSpace(a.text); text != "" {
			return text, nil
		}
		return def, nil
	}
}

// look checks the host, and names what is missing.
func (s *setting) look(ctx context.Context) error {
	s.say("Checking this host. Without KVM this takes up to 20 s.")
	found := doctor.Run(ctx, doctor.Options{QEMU: "qemu-system-x86_64", KVM: true})
	if ctx.Err() != nil {
		return errInterrupted
	}
	for _, f := range found {
		if f.Level != doctor.OK {
			s.say("  %s: %s: %s", f.Level, f.Check, f.What)
			if f.Cure != "" {
				s.say("      -> %s", f.Cure)
			}
		}
	}
	if !doctor.Healthy(found) {
		return errors.New("colod cannot work on this host yet: correct what is marked bad, and run colod setup again")
	}
	return nil
}

// who finds name, address and bridge of this host. reached is the address that the first host sees, if it is known.
func (s *setting) who(ctx context.Context, reached string) (n setup.Node, err error) {
	if n, err = s.named(ctx, reached); err != nil {
		return n, err
	}
	bridges, err := setup.Bridges("/sys")
	if err != nil {
		return n, err
	}
	if s.bridge != "" {
		n.Bridge = s.bridge
	} else if len(bridges) == 0 {
		return n, errors.New(`this host has no bridge for guests. "The bridge" in /usr/share/doc/colod/docs/install.md shows how to make one. Then run colod setup again`)
	} else if n.Bridge, err = s.ask(ctx, "Bridge for guests"+others(bridges), bridges[0]); err != nil {
		return n, err
	}
	return n, netfilter.CheckBridge(n.Bridge)
}

// named finds name and address.
func (s *setting) named(ctx context.Context, reached string) (n setup.Node, err error) {
	if n.Name = s.name; n.Name == "" {
		host, err := os.Hostname()
		if err != nil {
			return n, err
		}
		host, _, _ = strings.Cut(host, ".")
		if n.Name, err = s.ask(ctx, "Name of this host", host); err != nil {
			return n, err
		}
	}
	if err := setup.CheckName(n.Name); err != nil {
		return n, usageError(err)
	}
	all, err := setup.Addresses()
	if err != nil {
		return n, err
	}
	def := reached
	if def == "" && len(all) > 0 {
		def = all[0]
	}
	if n.Address = s.address; n.Address == "" {
		if def == "" {
			return n, errors.New("this host has no address for other hosts: configure its network first")
		}
		if n.Address, err = s.ask(ctx, "Its address for the other hosts"+others(all), def); err != nil {
			return n, err
		}
	}
	if !slices.Contains(all, n.Address) {
		return n, usageError(fmt.Errorf("%s is not an address of this host; there are: %s", n.Address, orNone(strings.Join(all, ", "))))
	}
	return n, nil
}

// others lists the choices if there are several.
func others(all []string) string {
	if len(all) < 2 {
		return ""
	}
	return " (" + strings.Join(all, ", ") + ")"
}

// configure writes the files of this host, and starts colod.
func (s *setting) configure(ctx context.Context, n setup.Node, g *setup.Grant) error {
	files := setup.HostFiles(n, g)
	if _, err := config.Parse(setup.Config, files[len(files)-1].Data); err != nil {
		return err
	}
	if err := setup.Write("/", files); err != nil {
		return err
	}
	s.say("Wrote %s and the certificates beside it.", setup.Config)
	return systemctl(ctx, "enable", "--now", "colod")
}

func systemctl(ctx context.Context, args ...string) error {
	said, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(said)))
	}
	return nil
}

// connected waits until colod here reaches etcd and the other host.
func (s *setting) connected(ctx context.Context, other string) ([]string, error) {
	last := "colod does not answer yet"
	for {
		cl, err := s.fetchCluster(ctx)
		switch {
		case ctx.Err() != nil: // the reason is older
		case err != nil:
			last = err.Error()
		case cl.Problem != "":
			last = cl.Problem
		default:
			if up := neighbours(cl); slices.Contains(up, other) {
				return up, nil
			}
			last = other + " does not answer; colod needs port 7420, TCP and UDP, between the hosts"
		}
		select {
		case <-ctx.Done():
			return nil, errors.New(last)
		case <-time.After(500 * time.Millisecond):
		}
	}
}

func neighbours(cl *api.Cluster) (up []string) {
	for _, n := range cl.Nodes {
		if n.Name != cl.Node && n.Up {
			up = append(up, n.Name)
		}
	}
	return up
}

// finish waits for the connections, and names the next commands.
func (s *setting) finish(ctx context.Context, name, other string) error {
	s.say("Waiting until the hosts are connected.")
	wait, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	up, err := s.connected(wait, other)
	if ctx.Err() != nil {
		return errInterrupted
	}
	if err != nil {
		return fmt.Errorf("colod runs here, but is not connected: %w. See colod nodes, and journalctl -u colod on both hosts", err)
	}
	return s.done(name, up)
}

// done reports the connections. On the first host it names the next commands.
func (s *setting) done(name string, up []string) error {
	next := []string{"colod trial", "colod protect VM"}
	if s.json {
		s.printJSON(map[string]any{"node": name, "connected": up, "next": next})
		return nil
	}
	s.say("%s is connected with %s and with etcd.", name, strings.Join(up, ", "))
	if !s.joins {
		s.say("\nNext:\n\n    %-18s tries the hosts with a temporary guest\n    %-18s protects a VM", next[0], next[1])
	}
	return nil
}

// exists says whether this host is configured.
func exists(path string) (bool, error) {
	_, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// caDir is where the authorities are.
func (s *setting) caDir() (string, error) {
	if s.dir != "" {
		return s.dir, nil
	}
	home, err := os.UserHomeDir()
	return filepath.Join(home, "colod-ca"), err
}

func (s *setting) at(address string) string { return net.JoinHostPort(address, strconv.Itoa(s.port)) }
