package setup

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"colod/internal/certs"
	"colod/internal/util/atomicfile"
)

// This file stores the two certificate authorities with their private keys, so that a second host
// can hold them too. Hosts that share these authorities are a group. One witness can serve several
// groups, and knows each by the name of the host that was set up first.

// Names of the authorities that setup makes.
const (
	HostsAuthority = "colod authority"
	EtcdAuthority  = "etcd of colod"
)

// groupFile is in the directory of the authorities once two hosts hold them. It has [Keys.Group].
const groupFile = "group"

// ErrOtherSetup is the cause if a directory holds other authorities.
var ErrOtherSetup = errors.New("belongs to another setup")

// Keys are the authorities with their keys. With them a host can replace another one or the
// witness, and renew certificates.
type Keys struct {
	Group string   `json:"group"` // name of the hosts on the witness; "" = not known
	Hosts Identity `json:"nodes"`
	Etcd  Identity `json:"etcd"` // empty if setup has not made the etcd
}

// FindCADir returns the directory in which a host keeps the authorities.
func FindCADir() (string, error) {
	home, err := os.UserHomeDir()
	return filepath.Join(home, "colod-ca"), err
}

// ReadGroup returns the name of the hosts on the witness, or "" if dir does not have it.
func ReadGroup(dir string) string {
	text, _ := os.ReadFile(filepath.Join(dir, groupFile))
	return strings.TrimSpace(string(text))
}

// IsShared reports whether setup has given the authorities in dir to a second host.
func IsShared(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, groupFile))
	return err == nil
}

// OpenTrusted is OpenAuthority for an authority that is in the file trusted.
func OpenTrusted(dir, trusted string) (*Authority, error) {
	a, err := OpenAuthority(dir)
	if err == nil && !certs.Shared(filepath.Join(dir, "ca.pem"), trusted) {
		return nil, fmt.Errorf("the authority in %s is not the one in %s", dir, trusted)
	}
	if err != nil {
		return nil, err
	}
	if certs.IsBeingReplaced(trusted, a.a.Cert) {
		a.trusted, err = os.ReadFile(trusted)
	}
	return a, err
}

// LockDir locks a directory until unlock is called, or the process ends. Without wait it fails if
// somebody else has the lock.
func LockDir(dir string, wait bool) (unlock func(), err error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	how := syscall.LOCK_EX
	if !wait {
		how |= syscall.LOCK_NB
	}
	for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
		err = syscall.Flock(int(f.Fd()), how)
	}
	if err != nil {
		f.Close()
		return nil, &fs.PathError{Op: "lock", Path: dir, Err: err}
	}
	return func() { f.Close() }, nil
}

// Keys returns the authorities for another host.
func (c *Cluster) Keys() *Keys {
	k := &Keys{Group: c.Group, Hosts: Identity{Cert: c.Hosts.pem, Key: c.Hosts.key}}
	if c.Members != nil {
		k.Etcd = Identity{Cert: c.Members.pem, Key: c.Members.key}
	}
	return k
}

// Save writes the authorities to dir, for their owner only. It replaces no other authority.
func (k *Keys) Save(dir string) error {
	if err := CheckName(k.Group); err != nil && k.Group != "" {
		return err
	}
	var missing []File
	for name, id := range map[string]Identity{"nodes": k.Hosts, "etcd": k.Etcd} {
		if id.Cert == nil {
			continue
		}
		// The certificate comes last, as in MakeAuthority.
		for _, f := range []File{{Path: filepath.Join(dir, name, "ca.key"), Data: id.Key}, {Path: filepath.Join(dir, name, "ca.pem"), Data: id.Cert}} {
			switch old, err := os.ReadFile(f.Path); {
			case errors.Is(err, fs.ErrNotExist):
				missing = append(missing, f)
			case err != nil:
				return err
			case !bytes.Equal(old, f.Data):
				return fmt.Errorf("%s %w; move %s away if it is no longer used", f.Path, ErrOtherSetup, dir)
			}
		}
	}
	if ReadGroup(dir) == "" {
		missing = append(missing, File{Path: filepath.Join(dir, groupFile), Data: []byte(k.Group + "\n")})
	}
	for _, f := range missing {
		if err := atomicfile.MkdirAll(filepath.Dir(f.Path), 0o700); err != nil {
			return err
		}
		if err := atomicfile.Replace(f.Path, f.Data); err != nil {
			return err
		}
	}
	return nil
}
