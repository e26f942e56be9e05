package witness

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"colod/internal/util/atomicfile"
)

// This file makes sure that a File keeps using the same record directory. With another directory,
// or an empty one, a host would miss the ownership records and could start a VM a second time.

// identityFile holds a random value that distinguishes a record directory from every other one.
// That includes the empty mount point that is there when the directory's file system is not
// mounted. No VM's file has this name.
const identityFile = "identity"

// fileIdentity identifies the directory that a File has used so far.
// Its field kept names the file in which this host stores that identity across restarts (kept.go).
type fileIdentity struct {
	mu   sync.Mutex
	kept Kept
	id   string // "" = not known yet
}

// OtherDirectoryError says that the record directory is another one than before.
type OtherDirectoryError struct {
	Dir  string
	Kept Kept
}

func (e *OtherDirectoryError) Error() string {
	return fmt.Sprintf("%s is not the record directory that this host has used: mount its file system, or correct arbiter.file.path; %s", e.Dir, e.Kept.Cure())
}

// ID implements Witness.
func (f *File) ID() string {
	f.identity.mu.Lock()
	defer f.identity.mu.Unlock()
	return f.identity.id
}

// Keep stores the directory's identity in k, so that the identity survives a restart of colod. If k
// holds an identity already, only that directory is accepted.
func (f *File) Keep(k Kept) error {
	id, err := k.Read()
	if err != nil {
		return err
	}
	f.identity.mu.Lock()
	defer f.identity.mu.Unlock()
	f.identity.kept, f.identity.id = k, id
	return nil
}

// identify makes sure that the directory is the one that was used before.
func (f *File) identify() error {
	i := &f.identity
	i.mu.Lock()
	defer i.mu.Unlock()
	path := filepath.Join(f.dir, identityFile)
	have, err := readIdentity(path)
	if err != nil {
		return err
	}
	if i.id != "" {
		if have != i.id {
			return &OtherDirectoryError{Dir: f.dir, Kept: i.kept}
		}
		return nil
	}
	if have == "" {
		if have, err = makeIdentity(path); err != nil {
			return nil //nolint:nilerr // an unwritable directory can still be read; Ready reports it
		}
	}
	if i.kept.Write(have) == nil {
		i.id = have
	}
	return nil
}

func readIdentity(path string) (string, error) {
	b, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("read identity of the record directory: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}

// makeIdentity writes a new identity, unless another host is faster. It returns the identity that
// the file holds afterwards.
func makeIdentity(path string) (string, error) {
	fresh := path + ".new-" + rand.Text()
	if err := atomicfile.Replace(fresh, []byte(rand.Text()+"\n")); err != nil {
		return "", err
	}
	defer os.Remove(fresh)
	if err := os.Link(fresh, path); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	// The caller keeps the identity, and would refuse a directory that has lost it in a power cut.
	if err := atomicfile.SyncDir(filepath.Dir(path)); err != nil {
		return "", err
	}
	return readIdentity(path)
}
