package site

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"time"

	"colod/coordinator/config"
	"colod/internal/util/atomicfile"
	"colod/internal/util/statefile"
	"colod/internal/util/usertext"
)

// This file has the two stored forms of the description. A host keeps a state in its state_dir. The
// witness keeps an envelope, which is sealed with AES-GCM, so that the witness can neither read nor
// forge a setting. The file also reads and writes the files whose content is a setting, such as a
// password file.
//
// The description is the data that all hosts of the site share (description.go). A setting is a
// value in it that overrides the hosts' colod.yaml.

// MaxSize bounds a description as JSON.
const MaxSize = 32 << 20

// Shared is what two connected hosts give each other.
type Shared struct {
	// Keys seal the description in the witness. Each name begins with the time at which the key was
	// made. The oldest key is used, because the most hosts have it.
	Keys        map[string][]byte `json:"keys"`
	Description Description       `json:"description"`
}

// state is what a host keeps on its disk.
type state struct {
	Shared
	// Sources says, by VM, whether this host has the entry from its file or from the description.
	Sources map[string]Source `json:"sources"`
	// Cleaned has, by VM, the revision of the removal for which this host has deleted the images.
	Cleaned map[string]uint64 `json:"cleaned"`
	// Guarded is false in a state whose values package policy has never checked. Accepted has those
	// values of such a state that package policy would refuse: see listTakenBefore.
	Guarded  bool     `json:"guarded"`
	Accepted []string `json:"accepted,omitempty"`
	Lost     bool     `json:"lost,omitempty"` // see Keeper.IsLost
}

const stateKind = "colod-site-1"

// StateFile is where a host keeps the description.
func StateFile(c *config.Config) string { return filepath.Join(c.StateDir, "site") }

// readState reads this host's stored state. It returns an empty state if the file is missing or
// unreadable. A missing file is no error.
func readState(c *config.Config) (s state, err error) {
	var packed []byte
	if err = statefile.Read(StateFile(c), stateKind, &packed); err == nil {
		err = unpack(packed, &s)
	}
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if err != nil {
		s = state{}
	}
	if !s.Guarded {
		s.Guarded, s.Accepted = true, listTakenBefore(c, s.Description)
	}
	return s, err
}

// pack encodes v as compressed JSON.
func pack(v any) ([]byte, error) {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	err := errors.Join(json.NewEncoder(z).Encode(v), z.Close())
	return b.Bytes(), err
}

func unpack(packed []byte, v any) error {
	z, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return err
	}
	return json.NewDecoder(io.LimitReader(z, MaxSize)).Decode(v)
}

// maxContent bounds a file whose content the site holds.
const maxContent = 32 << 10

// ReadContent reads a file for a key that takes its content.
func ReadContent(path string) (string, error) {
	if st, err := os.Stat(path); err == nil && st.Mode().IsRegular() && st.Size() > maxContent {
		return "", fmt.Errorf("%s has %d bytes, at most %d are allowed", path, st.Size(), maxContent)
	}
	data, err := os.ReadFile(path)
	if err == nil {
		data, err = usertext.Decode(data)
	}
	return string(data), err
}

// HasBridge reports whether this host has a network interface of that name. Tests whose hosts have
// no bridges replace it.
var HasBridge = func(name string) bool {
	_, err := net.InterfaceByName(name)
	return err == nil
}

// newHost returns the Host of a configuration. It reads the files whose content the site holds.
func newHost(file *config.Config, sources map[string]Source, accepted []string) *Host {
	h := &Host{File: file, Sources: sources, Accepted: accepted, Contents: map[string]string{}, HasBridge: HasBridge}
	h.ListsOnDisk = func(vm string) bool {
		now, err := config.LoadToExtend(file.File)
		if err != nil { // a file with a mistake may have the entry
			return !errors.Is(err, fs.ErrNotExist)
		}
		return findVM(now, vm) != nil
	}
	for key, path := range file.ListValues() {
		if path != "" && TakesContent(key) {
			// Ignore an error, because the notifier reports a file that it cannot read.
			if text, err := ReadContent(path); err == nil {
				h.Contents[key] = text
			}
		}
	}
	return h
}

// Load returns what this host runs with a file and with the description on its disk. It asks
// neither the witness nor another host.
func Load(file *config.Config) (*View, error) {
	s, err := readState(file)
	return newHost(file, s.Sources, s.Accepted).Resolve(s.Description), err
}

// WriteFiles makes FilesDir hold v.Files and nothing else, and returns the names of the files that
// it has written. It also makes the directory that this host has chosen for added disks. A
// secondary makes its image but no directory, because a missing directory might be a missing mount.
func (v *View) WriteFiles() (written []string, err error) {
	for _, p := range v.Config.Pairs {
		if slices.ContainsFunc(cmp.Or(v.Next[p.Name], &p).Disks, func(d config.Disk) bool { return filepath.Dir(d.Path) == v.imagesDir }) {
			err = atomicfile.MkdirAll(v.imagesDir, 0o750)
		}
	}
	dir := FilesDir(v.Config)
	there, _ := os.ReadDir(dir) // it is made with the first file
	for _, f := range there {
		if _, wanted := v.Files[filepath.Join(dir, f.Name())]; !wanted {
			err = errors.Join(err, statefile.Remove(filepath.Join(dir, f.Name())))
		}
	}
	for path, text := range v.Files {
		if old, unread := os.ReadFile(path); unread != nil || string(old) != text {
			written, err = append(written, filepath.Base(path)), errors.Join(err, statefile.Replace(path, []byte(text)))
		}
	}
	return written, err
}

// envelope is what the witness holds. Hosts that have never met have different keys, so the
// envelope has one part per key. A host writes the parts that it cannot open back unchanged.
type envelope struct {
	Revision uint64            `json:"revision"`
	Sealed   map[string][]byte `json:"sealed"` // by the name of the key
}

// Bounds of an envelope. etcd takes 1.5 MiB, and a swap sends the old value too.
const (
	maxEnvelope = 700 << 10
	maxRevision = 1 << 48
)

func newSeal(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// openEnvelope returns the description that these keys open, and the parts for which there is no
// key. Damaged or forged data is dropped, because the hosts have the whole description, and write
// it again.
func openEnvelope(data []byte, keys map[string][]byte) (d Description, rest envelope) {
	if json.Unmarshal(data, &rest) != nil || rest.Revision > maxRevision {
		return nil, envelope{}
	}
	for name, sealed := range rest.Sealed {
		seal, err := newSeal(keys[name])
		if err != nil {
			continue
		}
		delete(rest.Sealed, name)
		var part Description
		if packed, err := seal.Open(nil, nil, sealed, nil); err == nil && unpack(packed, &part) == nil {
			d = Merge(d, part)
		}
	}
	return d, rest
}

// sealEnvelope returns the witness's new data: d sealed with the oldest key, and the parts of rest.
func sealEnvelope(d Description, keys map[string][]byte, rest envelope) ([]byte, error) {
	name := slices.Min(slices.Collect(maps.Keys(keys)))
	seal, err := newSeal(keys[name])
	if err != nil {
		return nil, err
	}
	packed, err := pack(d)
	if err != nil {
		return nil, err
	}
	e := envelope{Revision: max(rest.Revision, d.Revision()), Sealed: map[string][]byte{name: seal.Seal(nil, nil, packed, nil)}}
	maps.Copy(e.Sealed, rest.Sealed)
	data, err := json.Marshal(e)
	if len(data) > maxEnvelope {
		err = fmt.Errorf("the description of the site has %d bytes, at most %d are allowed", len(data), maxEnvelope)
	}
	return data, err
}

const keySize = 32

// makeKey returns one new random key under its name: see Shared.Keys.
func makeKey(now time.Time) map[string][]byte {
	key := make([]byte, keySize)
	_, _ = rand.Read(key) // never fails
	return map[string][]byte{now.UTC().Format("20060102T150405.000-") + rand.Text()[:8]: key}
}
