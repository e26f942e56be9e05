package renewal

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"colod/cmd/internal/admin/setup"
	"colod/internal/certs"
	"colod/internal/util/atomicfile"
)

// This file changes a host's files in a replacement of the authorities (replace.go). The host takes
// three steps (plan.go): it trusts the new authorities too, it uses their certificates, and it
// stops trusting the former authorities.

// The folders in Host.CADir: one has the authority of the hosts, and one has the authority of etcd.
const (
	hostsFolder = "nodes"
	etcdFolder  = "etcd"
)

// findIdentity returns the files of the host's certificate from the authority in folder.
func (h *Host) findIdentity(folder string) certs.Paths {
	if e := h.Config.Arbiter.Etcd; folder == etcdFolder {
		return certs.Paths{CA: e.CA, Cert: e.Cert, Key: e.Key}
	}
	return h.listOwn()[0].Paths
}

// openAuthority returns the authority in folder, if it has signed the host's certificate.
func (h *Host) openAuthority(folder string) (*certs.Authority, error) {
	leaf, err := h.findIdentity(folder).ReadLeaf()
	if err != nil {
		return nil, err
	}
	dir := filepath.Join(h.CADir, folder)
	a, err := certs.LoadAuthority(filepath.Join(dir, "ca.pem"), filepath.Join(dir, "ca.key"))
	if err != nil || !a.Signed(leaf) {
		return nil, refusal(fmt.Sprintf("host %s does not hold its authority in %s. If another host holds it, run colod setup --share there, and then colod cert replace. "+
			"Otherwise replace the authority where it was made", h.Config.Node, dir))
	}
	return a, nil
}

// takeStep changes the host's files. It changes nothing if the step was taken before.
func (h *Host) takeStep(s step, next authoritySet) error {
	files := map[string][]byte{}
	for folder, a := range next {
		id := h.findIdentity(folder)
		if _, err := id.Trust(a.Cert, s == trustsNew); err != nil {
			return err
		}
		leaf, err := id.ReadLeaf()
		if err != nil {
			return err
		}
		if s != usesNew || a.Signed(leaf) {
			continue
		}
		own, errOwn := a.Rekey(leaf)
		authority, errAuthority := a.Encode()
		if err := errors.Join(errOwn, errAuthority); err != nil {
			return err
		}
		files[filepath.Join(h.CADir, folder, "ca.pem")], files[filepath.Join(h.CADir, folder, "ca.key")] = authority.CertPEM, authority.KeyPEM
		files[id.Cert] = own.CertPEM
		files[id.Key] = append(files[id.Key], own.KeyPEM...) // the two may be one file
	}
	if len(files) == 0 {
		return nil
	}
	journal, err := json.Marshal(files)
	if err != nil {
		return err
	}
	if err := atomicfile.Replace(h.journalFile(), journal); err != nil {
		return err
	}
	return h.replayJournal()
}

// journalFile has the new content of files that only work together, until all of them have it.
func (h *Host) journalFile() string { return filepath.Join(h.CADir, "replacement.json") }

// replayJournal writes the files of the journal, if there is one.
func (h *Host) replayJournal() error {
	journal, err := os.ReadFile(h.journalFile())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	var files map[string][]byte
	if err == nil {
		err = json.Unmarshal(journal, &files)
	}
	if err != nil {
		return err
	}
	for _, path := range slices.Sorted(maps.Keys(files)) {
		if err := atomicfile.Rewrite(path, files[path]); err != nil {
			return err
		}
	}
	if err := os.Remove(h.journalFile()); err != nil {
		return err
	}
	return atomicfile.SyncDir(h.CADir)
}

// lockFiles keeps other renewals on this host from changing its certificates, and completes a
// change that was interrupted.
func (h *Host) lockFiles() (unlock func(), err error) {
	if unlock, err = setup.LockDir(filepath.Dir(h.Config.TLS.Cert), true); err != nil {
		return nil, err
	}
	if err := h.replayJournal(); err != nil {
		unlock()
		return nil, fmt.Errorf("install the certificates of the new authorities: %w", err)
	}
	return unlock, nil
}
