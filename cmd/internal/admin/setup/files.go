package setup

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"colod/internal/util/atomicfile"
	"colod/internal/util/lazyre"
)

// This file makes and writes the configuration and the certificate files of a new host or witness.
// Their content comes from a grant: the certificates and settings that the first host has sent
// (grant.go).

// Config is colod's configuration on each host.
const Config = "/etc/colod/colod.yaml"

// File is a file that setup writes on a host or on the witness.
type File struct {
	Path  string
	Data  []byte
	Mode  fs.FileMode
	User  string
	Group string
	// Renewed says that an older one may be replaced if it is of the same authority: a certificate,
	// or its key.
	Renewed bool
}

// LocalHost is the part of the configuration that is a host's own.
type LocalHost struct {
	Name, Address, Bridge string
	Timeout               time.Duration // that its bond needs of heartbeats; 0 without one
}

// HostFiles are the files of a host that runs VMs. The configuration is the last file, because
// without it nothing uses the others.
func HostFiles(n LocalHost, g *Grant) []File {
	var endpoints []string
	for _, e := range g.Endpoints {
		endpoints = append(endpoints, "'"+e+"'")
	}
	heartbeat := ""
	if timeout := max(n.Timeout, g.Timeout); timeout > 0 {
		heartbeat = fmt.Sprintf("heartbeat: {timeout: %s} # outlasts a pulled cable of a bond\n", timeout)
	}
	config := fmt.Sprintf(`node: %s
listen: %s
tls: {ca: ca.pem, cert: node.pem, key: node.key}
arbiter:
  etcd:
    endpoints: [%s]
    ca: etcd-ca.pem
    cert: etcd.pem
    key: etcd.key
%sspare: {bridge: %s}
pairs: []
`, n.Name, listen(n.Address), strings.Join(endpoints, ", "), heartbeat, n.Bridge)
	file := func(name string, data []byte, renewed bool) File {
		return File{filepath.Join(filepath.Dir(Config), name), data, 0o640, "root", "colod", renewed}
	}
	return []File{
		file("ca.pem", g.Host.CA, false), file("node.pem", g.Host.Cert, true), file("node.key", g.Host.Key, true),
		file("etcd-ca.pem", g.Etcd.CA, false), file("etcd.pem", g.Etcd.Cert, true), file("etcd.key", g.Etcd.Key, true),
		file(filepath.Base(Config), []byte(config), false),
	}
}

// listen is the address with colod's port, in the quotes that YAML needs for IPv6.
func listen(address string) string {
	if strings.Contains(address, ":") {
		return `"[` + address + `]:7420"`
	}
	return address + ":7420"
}

// etcdPort is where etcd answers its clients, unless it is told another port.
const etcdPort = 2379

// Endpoint is the address of a witness for clients of etcd.
func (r Request) Endpoint() string {
	return "https://" + net.JoinHostPort(r.Address, strconv.Itoa(cmp.Or(r.Port, etcdPort)))
}

// WitnessFiles are the files of Debian's etcd-server on the witness.
func WitnessFiles(r Request, g *Grant) []File {
	const dir = etcdFiles
	url := r.Endpoint()
	settings := fmt.Sprintf(`ETCD_NAME=%[1]s
ETCD_DATA_DIR=/var/lib/etcd/colod
ETCD_LISTEN_CLIENT_URLS=%[2]s
ETCD_ADVERTISE_CLIENT_URLS=%[2]s
ETCD_CERT_FILE=/etc/etcd/%[1]s.pem
ETCD_KEY_FILE=/etc/etcd/%[1]s.key
ETCD_TRUSTED_CA_FILE=/etc/etcd/ca.pem
ETCD_CLIENT_CERT_AUTH=true
ETCD_AUTO_COMPACTION_MODE=periodic
ETCD_AUTO_COMPACTION_RETENTION=1h
`, r.Name, url)
	return []File{
		{filepath.Join(dir, "ca.pem"), g.Etcd.CA, 0o644, "etcd", "etcd", false},
		{filepath.Join(dir, r.Name+".pem"), g.Etcd.Cert, 0o644, "etcd", "etcd", true},
		{filepath.Join(dir, r.Name+".key"), g.Etcd.Key, 0o600, "etcd", "etcd", true},
		{etcdSettings, []byte(settings), 0o644, "root", "root", false},
	}
}

// Conflict names a file below root that another setup has written. What an interrupted run of this
// one has left is no conflict.
func Conflict(root string, files []File) error {
	ours := map[string]bool{} // directories with an authority of this setup
	for _, f := range files {
		path := filepath.Join(root, f.Path)
		old, err := os.ReadFile(path)
		switch dir := filepath.Dir(path); {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return err
		case bytes.Equal(old, f.Data):
			ours[dir] = true
		case f.Path == etcdSettings && ours[filepath.Join(root, etcdFiles)] && hasSameButAddress(old, f.Data):
		case !(f.Renewed && ours[dir]) && !empty(old):
			return fmt.Errorf("%s belongs to another setup, and nothing was changed; move it away if it is no longer used", path)
		}
	}
	return nil
}

// hasSameButAddress compares two texts of etcd's settings.
func hasSameButAddress(a, b []byte) bool {
	return bytes.Equal(clientURL().ReplaceAll(a, nil), clientURL().ReplaceAll(b, nil))
}

var clientURL = lazyre.New(`(?m)_CLIENT_URLS=https://[^,\s]*$`)

// Write writes all files below root, or none. It replaces no file of another setup.
func Write(root string, files []File) (err error) {
	if err := Conflict(root, files); err != nil {
		return err
	}
	var undo []func() error
	defer func() {
		for i := len(undo) - 1; err != nil && i >= 0; i-- {
			err = errors.Join(err, undo[i]())
		}
	}()
	for _, f := range files {
		path := filepath.Join(root, f.Path)
		uid, gid, err := owner(f.User, f.Group)
		if err != nil {
			return err
		}
		old, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			undo = append(undo, func() error { return os.RemoveAll(path) })
		} else {
			undo = append(undo, func() error { return put(path, old, f.Mode, uid, gid) })
		}
		if err := put(path, f.Data, f.Mode, uid, gid); err != nil {
			return fmt.Errorf("write %s: %w", path, err)
		}
	}
	return nil
}

// empty says that a file of settings has none, such as the one that Debian's package brings.
func empty(text []byte) bool {
	for line := range bytes.Lines(text) {
		if line = bytes.TrimSpace(line); len(line) > 0 && line[0] != '#' {
			return false
		}
	}
	return true
}

func put(path string, data []byte, mode fs.FileMode, uid, gid int) error {
	dir := filepath.Dir(path)
	if err := os.Mkdir(dir, 0o755); err == nil {
		if err := errors.Join(os.Chown(dir, uid, gid), os.Chmod(dir, 0o755)); err != nil { // whatever the umask is
			return err
		}
	} else if !errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := atomicfile.Replace(path, data); err != nil {
		return err
	}
	return errors.Join(os.Chown(path, uid, gid), os.Chmod(path, mode), atomicfile.SyncFiles(path, dir, filepath.Dir(dir)))
}

func owner(name, group string) (uid, gid int, err error) {
	u, err := user.Lookup(name)
	if err != nil {
		return 0, 0, err
	}
	g, err := user.LookupGroup(group)
	if err != nil {
		return 0, 0, err
	}
	uid, err = strconv.Atoi(u.Uid)
	if err != nil {
		return 0, 0, err
	}
	gid, err = strconv.Atoi(g.Gid)
	return uid, gid, err
}
