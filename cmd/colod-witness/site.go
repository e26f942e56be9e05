package main

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"colod/cmd/internal/admin/setup"
	"colod/internal/util/atomicfile"
)

// site is a directory with all that the witness has of one group of hosts: settings, certificates,
// the data of their etcd, and backups. Each group has an authority and an etcd of its own, so none
// can reach the keys of another one.
type site struct {
	dir string
	settings
}

// settings are in the file witness.json.
type settings struct {
	Format  int    `json:"format"`
	First   string `json:"first"` // the host that was set up first
	Name    string `json:"name"`  // of this machine in its certificate
	Address string `json:"address"`
	Port    int    `json:"port"`
	Token   string `json:"token,omitempty"` // of the etcd cluster, since its first authority was replaced
}

const format = 1

// maxSettings is more than a file of settings ever has, in bytes.
const maxSettings = 64 << 10

func (s *site) name() string   { return filepath.Base(s.dir) }
func (s *site) ca() string     { return filepath.Join(s.dir, "ca.pem") }
func (s *site) member() string { return filepath.Join(s.dir, "member.pem") } // certificate and key, which change together
func (s *site) data() string   { return filepath.Join(s.dir, "data") }

func (s *site) endpoint() string {
	return "https://" + net.JoinHostPort(s.Address, strconv.Itoa(s.Port))
}

// openSite reads the settings in dir.
func openSite(dir string) (*site, error) {
	path := filepath.Join(dir, "witness.json")
	st, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if st.Size() > maxSettings {
		return nil, fmt.Errorf("%s has %d bytes: it is no file of colod-witness", path, st.Size())
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return parseSite(dir, data)
}

func parseSite(dir string, data []byte) (*site, error) {
	s := &site{dir: dir}
	path := filepath.Join(dir, "witness.json")
	switch err := json.Unmarshal(data, &s.settings); {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", path, err)
	case s.Format != format:
		return nil, fmt.Errorf("%s has format %d, and this program reads %d: use the program that wrote it, or a newer one", path, s.Format, format)
	case net.ParseIP(s.Address) == nil || s.Port < 1 || s.Port >= 1<<16:
		return nil, fmt.Errorf("%s: %q with port %d is no address of this machine", path, s.Address, s.Port)
	}
	return s, nil
}

// sites are those below dir. One that cannot be read is an error, beside the others.
func sites(dir string) (all []*site, err error) {
	found, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	err = nil
	for _, e := range found {
		s, one := openSite(filepath.Join(dir, e.Name()))
		switch {
		case one == nil:
			all = append(all, s)
		case !errors.Is(one, fs.ErrNotExist) && !errors.Is(one, syscall.ENOTDIR):
			err = errors.Join(err, one)
		}
	}
	return all, err
}

// choose finds a site by its name; without one, the only site.
func choose(dir, name string) (*site, error) {
	if name != "" && filepath.Base(name) == name {
		if s, err := openSite(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return s, err
		}
	}
	all, err := sites(dir)
	var names []string
	for _, s := range all {
		if name == "" && len(all) == 1 && err == nil {
			return s, nil
		}
		names = append(names, s.name())
	}
	switch {
	case err != nil:
		return nil, err
	case len(all) == 0:
		return nil, fmt.Errorf("no hosts use this witness yet (%s is empty): run colod setup on the first host, and type the line that it shows here", dir)
	case name == "":
		return nil, fmt.Errorf("several groups of hosts use this witness; name one of them: %s", strings.Join(names, ", "))
	}
	return nil, fmt.Errorf("%s: no such hosts here; there are: %s", name, strings.Join(names, ", "))
}

// adopt stores a grant, which has the certificates that a group's first host sends during setup.
// For a known group, adopt renews the certificate. A new group gets a site of its own. moves says
// that a person has named the address. Otherwise the address must be the one that the hosts already
// use, because a machine in a cloud may not know its public address. r may ask for the port of a
// new site.
func adopt(dir string, r setup.Request, g *setup.Grant, moves bool) (s *site, err error) {
	c, err := readClaim(g, r.Address)
	if err != nil {
		return nil, err
	}
	all, err := sites(dir)
	if err != nil {
		return nil, err
	}
	if s, err = c.findSite(all); err != nil {
		return nil, err
	}
	if s != nil {
		if r.Port != 0 && r.Port != s.Port { // may be new hosts with the same name and authority
			return nil, fmt.Errorf("the hosts of %s use this witness at port %d, and port %d would cut them off: nothing was changed. "+
				"Give new hosts an authority of their own. To move these, change the port in %s first", s.name(), s.Port, r.Port, filepath.Join(s.dir, "witness.json"))
		}
		if s.Address != r.Address && !moves {
			return nil, fmt.Errorf("the hosts of %s use this witness at %s, and a certificate for %s would cut them off: nothing was changed; "+
				"type the next line that colod setup shows there with --address %[2]s", s.First, s.Address, r.Address)
		}
		if s.Token, err = s.token(); err != nil { // it stays with the data, whatever authority comes
			return nil, err
		}
		s.Name, s.Address = r.Name, r.Address
		return s, s.write(g)
	}
	from, to := firstPort, firstPort+99
	if r.Port != 0 {
		from, to = r.Port, r.Port
	}
	port, err := freePort(all, r.Address, from, to)
	if err != nil {
		return nil, err
	}
	s = &site{c.findDirectory(dir), settings{Format: format, First: g.First, Name: r.Name, Address: r.Address, Port: port}}
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return nil, err
	}
	return s, s.write(g)
}

// findDirectory chooses the directory of a new site. One with anything in it is only given to the
// hosts that left it there.
func (c *claim) findDirectory(dir string) string {
	name := strings.ToLower(c.hosts)
	for n := 2; ; n++ {
		s := &site{dir: filepath.Join(dir, name)}
		if _, err := os.Lstat(s.dir); err != nil { // making it names any other cause
			return s.dir
		}
		if left, err := os.ReadDir(s.dir); err == nil && len(left) == 0 || c.signedBy(s.authorities()) {
			return s.dir
		}
		name = fmt.Sprintf("%s-%d", strings.ToLower(c.hosts), n)
	}
}

// firstPort is etcd's own. Further groups of hosts get the next ones.
const firstPort = 2379

func freePort(all []*site, address string, from, to int) (int, error) {
	for port := from; port <= to; port++ {
		if slices.ContainsFunc(all, func(s *site) bool { return s.Port == port }) {
			continue
		}
		ln, err := net.Listen("tcp", net.JoinHostPort(listenOn(address), strconv.Itoa(port)))
		if err == nil {
			return port, ln.Close()
		}
		if !errors.Is(err, unix.EADDRINUSE) {
			return 0, err
		}
	}
	return 0, fmt.Errorf("no port from %d to %d is free on %s", from, to, address)
}

// listenOn is the address itself, or all of this machine if it belongs to a router that passes
// connections on, as in many clouds.
func listenOn(address string) string {
	ln, err := net.Listen("tcp", net.JoinHostPort(address, "0"))
	switch {
	case err == nil:
		ln.Close()
		return address
	case net.ParseIP(address).To4() != nil:
		return net.IPv4zero.String()
	}
	return net.IPv6zero.String()
}

// write writes settings and certificates. The settings are the last ones: without them there is no
// site.
func (s *site) write(g *setup.Grant) error {
	text, err := json.MarshalIndent(s.settings, "", "  ")
	if err != nil {
		return err
	}
	for _, f := range []struct {
		path string
		data []byte
	}{
		{s.ca(), g.Etcd.CA}, {s.member(), slices.Concat(g.Etcd.Cert, g.Etcd.Key)}, {filepath.Join(s.dir, "witness.json"), append(text, '\n')},
	} {
		if err := errors.Join(atomicfile.Replace(f.path, f.data), os.Chmod(f.path, 0o600)); err != nil {
			return err
		}
	}
	return s.own()
}

// own gives everything in the site to its owner: under systemd that is a user without rights, and
// root writes here, too.
func (s *site) own() error {
	dir, err := filepath.EvalSymlinks(s.dir) // systemd makes one
	if err != nil {
		return err
	}
	st, err := os.Stat(dir)
	if err != nil {
		return err
	}
	to := st.Sys().(*syscall.Stat_t)
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, int(to.Uid), int(to.Gid))
	})
}

// token makes the ID of the etcd cluster: the same one after a restore, and another one for other
// hosts.
func (s *site) token() (string, error) {
	if s.Token != "" {
		return s.Token, nil
	}
	ca, err := os.ReadFile(s.ca())
	if err != nil {
		return "", err
	}
	sum := sha256.Sum256(ca)
	return hex.EncodeToString(sum[:16]), nil
}

// storeToken writes the token into the settings, so that it stays when the authority changes.
func (s *site) storeToken() error {
	stored, err := openSite(s.dir) // colod-witness setup may have changed the settings
	if err != nil || stored.Token != "" {
		return err
	}
	if stored.Token, err = stored.token(); err != nil {
		return err
	}
	text, err := json.MarshalIndent(stored.settings, "", "  ")
	if err != nil {
		return err
	}
	return atomicfile.Rewrite(filepath.Join(s.dir, "witness.json"), append(text, '\n'))
}

// lock is held by the process that serves or restores the site.
func (s *site) lock() (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(s.dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		if errors.Is(err, unix.EWOULDBLOCK) {
			err = errRuns
		}
		return nil, fmt.Errorf("%s: %w", s.name(), err)
	}
	return f, nil
}

var errRuns = errors.New("the witness of these hosts runs already")
