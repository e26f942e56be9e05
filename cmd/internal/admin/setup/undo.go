package setup

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// The settings of Debian's etcd on a witness, and what is there for them.
const (
	etcdSettings = "/etc/default/etcd"
	etcdFiles    = "/etc/etcd"
	EtcdData     = "/var/lib/etcd/colod"
)

// UndoHost removes what [HostFiles] of n has written below root, with or without n.Timeout.
// Another configuration is kept under the name that it returns, with the certificates and keys: who
// wrote it may have made them too, and have no others.
func UndoHost(root string, n LocalHost, endpoints []string) (kept string, err error) {
	files := HostFiles(n, &Grant{Endpoints: endpoints})
	last := files[len(files)-1]
	path := filepath.Join(root, last.Path)
	text, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	n.Timeout = 0
	withoutBond := HostFiles(n, &Grant{Endpoints: endpoints})[len(files)-1]
	if !bytes.Equal(text, last.Data) && !bytes.Equal(text, withoutBond.Data) {
		kept = path + ".undone"
		return kept, os.Rename(path, kept)
	}
	return "", remove(root, files)
}

// UndoWitness removes what [WitnessFiles] has written below root, and reports whether there was
// anything. etcd then has its own defaults.
func UndoWitness(root string) (done bool, err error) {
	text, err := os.ReadFile(filepath.Join(root, etcdSettings))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	settings := string(text)
	if err != nil || !strings.Contains(settings, "ETCD_DATA_DIR="+EtcdData+"\n") {
		return false, err
	}
	_, name, _ := strings.Cut("\n"+settings, "\nETCD_NAME=")
	name, _, _ = strings.Cut(name, "\n")
	if err := CheckName(name); err != nil {
		return false, err
	}
	files := WitnessFiles(Request{Name: name}, &Grant{})
	if err := remove(root, files[:len(files)-1]); err != nil {
		return false, err
	}
	if err := os.Remove(filepath.Join(root, etcdFiles)); err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
		return false, err // it may have files of somebody else
	}
	return true, os.WriteFile(filepath.Join(root, etcdSettings), []byte("# No settings: etcd has its defaults.\n"), 0o644)
}

func remove(root string, files []File) error {
	var all []error
	for _, f := range files {
		if err := os.Remove(filepath.Join(root, f.Path)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			all = append(all, err)
		}
	}
	return errors.Join(all...)
}
