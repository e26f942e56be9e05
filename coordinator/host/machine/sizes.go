package machine

import (
	"cmp"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"
	"sync"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/internal/util/statefile"
)

// A VM's size is its memory and its number of processors. Its fingerprint is a digest of its
// virtual hardware, including that size and the sizes of its disks (see fingerprint.go). The
// primary's host sends both in pair.Prepare, its request for a secondary: Propose fills that
// request in, and Agree and Asked read it on the other host.

// SizesOptions are what Sizes needs from the VM's driver.
type SizesOptions struct {
	VMConfig *config.Pair
	Host     string // this host's name
	StateDir string // the host's state_dir
	Log      zerolog.Logger
	Save     func(func())   // runs a function that writes to the host's disk
	Changed  func()         // is called whenever a size was reported to Sizes
	Disks    func() []int64 // returns the disks' sizes in bytes; nil: none is replicated
}

// Sizes lets the hosts agree on a VM's size. The host that starts the VM decides how much memory
// and how many processors it has. The other hosts learn that size, give it to the secondary, and
// remember it for when they start the VM themselves. Safe for use by many goroutines.
type Sizes struct {
	SizesOptions
	own         Size   // the size in this host's configuration
	files       Files  // sizes of kernel and initrd, for the fingerprints
	fingerprint string // of the VM as it is configured here

	mu   sync.Mutex
	last Last // the remembered size

	told []string // differences that have had their event; for the pair machine's goroutine
}

// OpenSizes reads the size that an earlier colod has stored.
func OpenSizes(o SizesOptions) *Sizes {
	s := &Sizes{SizesOptions: o, own: SizeOf(o.VMConfig), files: FilesOf(o.VMConfig)}
	s.fingerprint = s.files.Fingerprint(o.VMConfig)
	was, err := ReadLast(o.StateDir, o.VMConfig.Name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.Log.Warn().Err(err).Msg("the VM gets the configured memory and processors when it is started here")
	}
	if s.last = was.Read(s.own); s.last != was {
		s.write()
	}
	return s
}

// Fingerprint returns the fingerprint of the VM as it is configured on this host.
func (s *Sizes) Fingerprint() string { return s.fingerprint }

// Next returns the size that the VM gets when it is started on this host.
func (s *Sizes) Next() Size {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last.Next(s.own)
}

// Had returns the VM's last known size, or else the configured size.
func (s *Sizes) Had() Size {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.last.Size, s.own)
}

// Started remembers the size with which this host has started the VM.
func (s *Sizes) Started(now Size) {
	s.learn(func(Last) Last { return Last{Size: now, Config: s.own} })
}

// Found remembers the size of a VM that runs here, and that this colod has not started with that
// size.
func (s *Sizes) Found(now Size) { s.learn(func(l Last) Last { return l.Found(now) }) }

// Follow remembers the size with which another host has started the VM.
func (s *Sizes) Follow(now Size) { s.learn(func(l Last) Last { return l.Follow(now, s.own) }) }

// Heard takes the VM's size from another host's status, if that host is the current primary. It is
// called on the pair machine's goroutine.
func (s *Sizes) Heard(m *pair.Machine, st pair.Status) {
	// A host without a QEMU sends no size. A status of an older generation is from a former
	// primary.
	fromPrimary := st.Role == pair.Primary && st.Memory != 0 && m.Role() != pair.Primary &&
		st.Generation >= m.Record().Generation
	if fromPrimary {
		s.Follow(Size{Memory: st.Memory, SMP: st.SMP})
	}
}

// learn changes the remembered size and stores it. It calls Changed, so that a difference from the
// configuration becomes an event.
func (s *Sizes) learn(change func(Last) Last) {
	s.mu.Lock()
	was := s.last
	s.last = change(was)
	same := s.last == was
	s.mu.Unlock()
	if !same {
		s.Save(s.write)
	}
	s.Changed()
}

func (s *Sizes) write() {
	s.mu.Lock()
	now := s.last
	s.mu.Unlock()
	if err := statefile.Write(filepath.Join(s.StateDir, "pairs", s.VMConfig.Name, LastFile), LastKind, now); err != nil {
		s.Log.Error().Err(err).Msg("a restarted colod will not know how much memory and how many processors the VM had")
	}
}

// Compare compares the VM's size with the configuration. It returns nil if they agree, or if no
// size is remembered.
func (s *Sizes) Compare() *api.GuestSize {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last.Compare(s.own)
}

// Tell calls say once for each new difference from the configuration. It is called on the pair
// machine's goroutine.
func (s *Sizes) Tell(say func(string)) {
	now := s.Compare().Differences(s.Host)
	for _, text := range now {
		if !slices.Contains(s.told, text) {
			say(text)
		}
	}
	s.told = now
}

// Forget drops the remembered size of a deleted VM, so that a new VM gets the configured size.
func (s *Sizes) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = Last{}
}

// Asked returns the configuration for the secondary that the primary's host requests: this host's
// configuration with the primary's size. A description without a size, as a snapshot may have stored
// it, stands for the configured size.
func (s *Sizes) Asked(p *pair.Prepare) *config.Pair {
	if p.Memory == 0 {
		return s.VMConfig
	}
	return WithSize(s.VMConfig, Size{Memory: p.Memory, SMP: p.SMP})
}

// Propose completes a request to the other host for a secondary. It adds the sizes of the running
// VM (now) and of its disks, and the fingerprints that result from them. p.Fingerprint is the fingerprint
// with the configured sizes of the disks. p.FingerprintNow is that with their present sizes, and is set
// only if the two differ.
func (s *Sizes) Propose(p *pair.Prepare, now Size) {
	running := s.VMConfig
	if now != s.own {
		running = WithSize(s.VMConfig, now)
		p.Fingerprint = s.files.Fingerprint(running)
	}
	p.Memory, p.SMP, p.Disks = now.Memory, now.SMP, s.Disks()
	if resized := Resized(running, p.Disks); resized != nil && p.Disks != nil {
		if g := s.files.Fingerprint(resized); g != p.Fingerprint {
			p.FingerprintNow = g
		}
	}
}

// Agree checks whether the primary's VM equals the one configured here, apart from its size and the
// sizes of its disks. If so, Agree replaces the fingerprint in p by this host's, so that the later
// comparison passes. It returns the disks' sizes if they differ from the configured ones.
func (s *Sizes) Agree(p *pair.Prepare) (disks []int64) {
	if p.Fingerprint == s.fingerprint {
		return nil
	}
	asked := s.Asked(p)
	// Only memory or processors differ.
	if s.files.Fingerprint(asked) == p.Fingerprint {
		p.Fingerprint = s.fingerprint
		return nil
	}
	// The primary's replicated disks may also be smaller than those configured here.
	if resized := Resized(asked, p.Disks); resized != nil && s.Disks() != nil && s.files.Fingerprint(resized) == cmp.Or(p.FingerprintNow, p.Fingerprint) {
		p.Fingerprint = s.fingerprint
		return p.Disks
	}
	return nil
}
