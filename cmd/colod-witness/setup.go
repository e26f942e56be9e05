package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/admin/setup"
	"colod/internal/util/atomicfile"
)

// This file has the commands setup and remove, which begin and end the service for a group of
// hosts. Setup gets a grant (setup.Grant) from the group's first host: the certificates for etcd.
// It stores the grant in a site (site.go), which is the group's directory on this machine.

// unit is a template: each group of hosts has an instance.
//
//go:embed colod-witness@.service
var unit []byte

const (
	program  = "/usr/local/bin/colod-witness"
	unitPath = "/etc/systemd/system/colod-witness@.service"
)

func (s *site) unit() string { return "colod-witness@" + s.name() + ".service" }

// managed says that systemd runs the witness here.
func (w *invocation) managed() bool {
	_, err := os.Stat("/run/systemd/system")
	return err == nil && w.dir == standardDir
}

func installed() bool {
	_, err := os.Stat(unitPath)
	return err == nil
}

func systemctl(ctx context.Context, args ...string) error {
	said, err := exec.CommandContext(ctx, "systemctl", args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("systemctl %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(said)))
	}
	return nil
}

// joining is one run of setup.
type joining struct {
	*invocation
	name, address         string
	moves                 bool   // the address was typed
	files, hosts          string // with certificates that were made elsewhere
	port                  int
	hostsTyped, portTyped bool
	site                  *site
	serving               chan error // the end of the witness, if it runs in this process
	stopServing           context.CancelFunc
}

func (w *invocation) setupCommand() *cobra.Command {
	j := &joining{invocation: w}
	cmd := &cobra.Command{
		Use:   "setup [CODE]",
		Short: "Serve the hosts that have shown this code",
		Long: `Setup makes this machine the witness of the hosts on which colod setup has shown CODE. It
installs this program as a service. Without systemd, or with --dir, it serves the hosts itself
until it is interrupted. With - in place of CODE, it reads the code from standard input.

For hosts that use this witness already, setup renews its certificate. They must have the same
name, and the certificate must be signed by an authority that they had. Other hosts need an
authority of their own.

With --files in place of CODE, it takes certificates that were made elsewhere, as the playbooks do:
ca.pem, member.pem and member.key in a directory.`,
		Args: cobra.MaximumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			j.hostsTyped, j.portTyped = cmd.Flags().Changed("hosts"), cmd.Flags().Changed("port")
			if j.files != "" && len(args) == 0 {
				return j.fromFiles(cmd.Context())
			}
			code, err := setup.ReadCode(first(args), bufio.NewReader(cmd.InOrStdin()))
			if err != nil {
				return err
			}
			if code.Role != setup.Witness {
				return errors.New("this line is for the second host: type it there. colod setup shows another one for the witness")
			}
			return j.run(cmd.Context(), code)
		},
	}
	cmd.Flags().StringVar(&j.name, "name", "", "name of this machine (default: its host name)")
	cmd.Flags().StringVar(&j.address, "address", "", "address of this machine for the hosts")
	cmd.Flags().StringVar(&j.files, "files", "", "directory with certificates, in place of CODE; needs --address")
	cmd.Flags().StringVar(&j.hosts, "hosts", "hosts", "name of the hosts in colod-witness status; CODE brings that of the first host")
	cmd.Flags().IntVar(&j.port, "port", firstPort, "with --files: TCP port for the hosts")
	return cmd
}

// ready checks this machine.
func (j *joining) ready() error {
	if j.managed() && os.Geteuid() != 0 {
		return errors.New("run colod-witness setup as root, or choose a directory of your own with --dir: then it runs in the foreground")
	}
	if j.name == "" {
		host, err := os.Hostname()
		if err != nil {
			return err
		}
		j.name, _, _ = strings.Cut(host, ".")
	}
	if err := setup.CheckName(j.name); err != nil {
		return err
	}
	if err := os.MkdirAll(j.dir, 0o755); err != nil {
		return err
	}
	if left, err := free(j.dir); err != nil || left < roomToStart {
		return errors.Join(err, fmt.Errorf("the disk of %s has %d MiB free, and the witness needs %d", j.dir, left>>20, roomToStart>>20))
	}
	return nil
}

func (j *joining) run(ctx context.Context, code setup.Code) error {
	defer j.endForeground()
	if err := j.ready(); err != nil {
		return err
	}
	if j.moves = j.address != ""; !j.moves {
		j.address = setup.Towards(code)
	}
	conn, err := setup.Dial(ctx, code)
	if err != nil {
		return err
	}
	r := setup.Request{Name: j.name, Address: j.address}
	err = setup.Join(ctx, conn, code, r, func(what string) { j.say("Waiting for %s.", what) }, func(g *setup.Grant) error {
		if j.hostsTyped {
			g.First = j.hosts
		}
		return j.apply(ctx, r, g)
	})
	if err != nil {
		return err
	}
	return j.set()
}

// fromFiles serves hosts with certificates that were made elsewhere. A witness that runs with them
// already is left alone.
func (j *joining) fromFiles(ctx context.Context) error {
	defer j.endForeground()
	if err := errors.Join(setup.CheckName(j.hosts), j.ready()); err != nil {
		return err
	}
	if net.ParseIP(j.address) == nil {
		return fmt.Errorf("--address: %q is no IP address", j.address)
	}
	j.moves = true
	at := func(name string) string { return filepath.Join(j.files, name) }
	id, err := setup.ReadIdentity(at("ca.pem"), at("member.pem"), at("member.key"))
	if err != nil {
		return err
	}
	r, g := setup.Request{Name: j.name, Address: j.address, Port: j.port}, &setup.Grant{First: j.hosts, Etcd: id, Port: j.port}
	if !j.portTyped && j.findRenewed(r, g) != nil {
		r.Port = 0 // it keeps its own
	}
	if j.managed() && j.runs(ctx, r, g) {
		j.say("Nothing has changed.")
		return nil
	}
	if err := j.apply(ctx, r, g); err != nil {
		return err
	}
	return j.set()
}

// findRenewed returns the site that a grant renews, or nil. It ignores errors, because adopt
// reports them.
func (j *joining) findRenewed(r setup.Request, g *setup.Grant) *site {
	all, _ := sites(j.dir)
	c, err := readClaim(g, r.Address)
	if err != nil {
		return nil
	}
	s, _ := c.findSite(all)
	return s
}

// runs says that the service answers, with this program and all of the grant.
func (j *joining) runs(ctx context.Context, r setup.Request, g *setup.Grant) bool {
	s := j.findRenewed(r, g)
	if s == nil || s.Name != r.Name || s.Address != r.Address || s.Port != cmp.Or(r.Port, s.Port) {
		return false
	}
	self, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return false
	}
	for path, data := range map[string][]byte{s.ca(): g.Etcd.CA, s.member(): slices.Concat(g.Etcd.Cert, g.Etcd.Key), unitPath: unit, program: self} {
		if old, err := os.ReadFile(path); err != nil || !bytes.Equal(old, data) {
			return false
		}
	}
	cert, err := s.certificate()
	return err == nil && s.ask(ctx, cert, &state{}) == nil
}

// set reports a witness that is set up, and serves its hosts unless systemd does.
func (j *joining) set() error {
	j.say("This machine is the witness of the hosts of %s, at %s.", j.site.First, j.site.endpoint())
	if j.serving == nil {
		return nil
	}
	j.say("It runs until you end this program. At the start of the machine, run: colod-witness run %s --dir %s", j.site.name(), j.dir)
	return <-j.serving
}

// apply carries a grant out, and returns when etcd answers.
func (j *joining) apply(ctx context.Context, r setup.Request, g *setup.Grant) (err error) {
	if j.site, err = adopt(j.dir, r, g, j.moves); err != nil {
		return err
	}
	g.Port = j.site.Port
	if j.managed() {
		err = j.site.install(ctx)
	} else {
		err = j.foreground(ctx)
	}
	if err != nil {
		return err
	}
	cert, err := j.site.certificate()
	if err != nil {
		return err
	}
	limit, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	for {
		if err = j.site.ask(limit, cert, &state{}); err == nil {
			return nil
		}
		select {
		case end := <-j.serving:
			return cmp.Or(end, ctx.Err())
		case <-limit.Done():
			return cmp.Or(ctx.Err(), err)
		case <-time.After(200 * time.Millisecond):
		}
	}
}

// install puts this program and its unit in their places, and starts it for the site.
func (s *site) install(ctx context.Context) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	if self != program {
		text, err := os.ReadFile(self)
		if err != nil {
			return err
		}
		if err := put(program, text, 0o755); err != nil {
			return err
		}
	}
	// The service's user goes through the directory, whatever the umask is.
	if err := errors.Join(put(unitPath, unit, 0o644), os.Chmod(filepath.Dir(s.dir), 0o755)); err != nil {
		return err
	}
	for _, do := range [][]string{{"daemon-reload"}, {"enable", s.unit()}, {"restart", s.unit()}} {
		if err := systemctl(ctx, do...); err != nil {
			return err
		}
	}
	return nil
}

func put(path string, data []byte, mode fs.FileMode) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return errors.Join(atomicfile.Replace(path, data), os.Chmod(path, mode), atomicfile.SyncFiles(path))
}

// foreground serves the hosts in this process, unless another one does.
func (j *joining) foreground(ctx context.Context) error {
	lock, err := j.site.lock()
	if errors.Is(err, errRuns) {
		return nil
	}
	if err != nil {
		return err
	}
	lock.Close()
	j.serving = make(chan error, 1)
	ctx, j.stopServing = context.WithCancel(ctx)
	go func() {
		defer close(j.serving)
		j.serving <- j.site.serve(ctx, func() {})
	}()
	return nil
}

// endForeground waits until a witness in this process has closed its database and given up its
// lock.
func (j *joining) endForeground() {
	if j.serving != nil {
		j.stopServing()
		for range j.serving {
		}
	}
}

func (w *invocation) removeCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "remove HOSTS",
		Short: "Stop serving a group of hosts",
		Long: `Remove stops the witness of a group of hosts that is not used any more. It refuses while a host
of the group is connected. The data stay in a directory that remove names.`,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := choose(w.dir, args[0])
			if err != nil {
				return err
			}
			for _, h := range s.look(cmd.Context()).Hosts {
				if h.Connected {
					return fmt.Errorf("host %s uses this witness: stop colod there first", h.Name)
				}
			}
			if w.managed() && installed() {
				if err := systemctl(cmd.Context(), "disable", "--now", s.unit()); err != nil {
					return err
				}
			}
			lock, err := s.lock()
			if err != nil {
				return err
			}
			defer lock.Close()
			kept := filepath.Join(s.dir, "removed-"+time.Now().UTC().Format(stamp)+".json")
			if err := os.Rename(filepath.Join(s.dir, "witness.json"), kept); err != nil {
				return err
			}
			w.say("The witness of the hosts of %s has ended. Its data stay in %s: delete the directory if you do not need it.", s.First, s.dir)
			return nil
		},
	}
}
