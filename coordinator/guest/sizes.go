package guest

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
	"colod/coordinator/statefile"
)

// SizesOptions are what is needed of a pair to agree on its guest's size.
type SizesOptions struct {
	Pair     *config.Pair
	Node     string
	StateDir string // of the node
	Log      zerolog.Logger
	Save     func(func())   // runs what writes to the host's disk
	Changed  func()         // is called when something was learnt
	Disks    func() []int64 // sizes of the guest's disks now, in bytes; nil: none is replicated
}

// Sizes are how large a pair's guest is. The node that starts the guest decides how much memory and how many processors it has. The others are
// told, give the copy the same, and remember it for the day on which they start the guest. Safe for use by many goroutines.
type Sizes struct {
	SizesOptions
	own         Size // that this node's configuration says
	files       Files
	fingerprint string // of the guest, as configured

	mu   sync.Mutex
	last Last

	told []string // differences that events were made of; for the machine's goroutine
}

// OpenSizes reads what an earlier colod has remembered.
func OpenSizes(o SizesOptions) *Sizes {
	s := &Sizes{SizesOptions: o, own: SizeOf(o.Pair), files: FilesOf(o.Pair)}
	s.fingerprint = s.files.Fingerprint(o.Pair)
	was, err := ReadLast(o.StateDir, o.Pair.Name)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		o.Log.Warn().Err(err).Msg("the VM gets the configured memory and processors when it is started here")
	}
	if s.last = was.Read(s.own); s.last != was {
		s.write()
	}
	return s
}

// Fingerprint is that of the guest, as configured here.
func (s *Sizes) Fingerprint() string { return s.fingerprint }

// Next is the size that the guest gets when it is started here.
func (s *Sizes) Next() Size {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last.Next(s.own)
}

// Had is the size that the guest had last, as far as is known.
func (s *Sizes) Had() Size {
	s.mu.Lock()
	defer s.mu.Unlock()
	return cmp.Or(s.last.Size, s.own)
}

// Started remembers the size of a guest that was started here.
func (s *Sizes) Started(now Size) {
	s.learn(func(Last) Last { return Last{Size: now, Config: s.own} })
}

// Found remembers the size of a guest that runs here, and that this colod has not started with it.
func (s *Sizes) Found(now Size) { s.learn(func(l Last) Last { return l.Found(now) }) }

// Follow remembers the size of a guest that another node has started.
func (s *Sizes) Follow(now Size) { s.learn(func(l Last) Last { return l.Follow(now, s.own) }) }

// Heard learns from the primary's node how large the guest is, on the machine's goroutine.
func (s *Sizes) Heard(m *pair.Machine, st pair.Status) {
	if st.Role == pair.Speaker && st.Memory != 0 && m.Role() != pair.Speaker && st.Generation >= m.Record().Generation {
		s.Follow(Size{Memory: st.Memory, SMP: st.SMP})
	}
}

// learn changes what is remembered, and has an event made of what differs from the configuration.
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
	if err := statefile.Write(filepath.Join(s.StateDir, "pairs", s.Pair.Name, LastFile), LastKind, now); err != nil {
		s.Log.Error().Err(err).Msg("a restarted colod will not know how much memory and how many processors the VM had")
	}
}

// Compare compares the size of the guest with the configuration; nil if they agree, or there was no guest.
func (s *Sizes) Compare() *api.GuestSize {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last.Compare(s.own)
}

// Tell makes an event of each difference from the configuration, once, on the machine's goroutine.
func (s *Sizes) Tell(say func(string)) {
	now := s.Compare().Differences(s.Node)
	for _, text := range now {
		if !slices.Contains(s.told, text) {
			say(text)
		}
	}
	s.told = now
}

// Forget is for a guest that was deleted: a new one is as the configuration says.
func (s *Sizes) Forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = Last{}
}

// Asked is the guest that the primary's node asks a copy of: as configured here, but of the size that it has there. An earlier release does
// not say, and needs the same configuration.
func (s *Sizes) Asked(p *pair.Prepare) *config.Pair {
	if p.Memory == 0 {
		return s.Pair
	}
	return WithSize(s.Pair, Size{Memory: p.Memory, SMP: p.SMP})
}

// Propose describes the guest that runs here with this size to the other node.
func (s *Sizes) Propose(p *pair.Prepare, now Size) {
	here := s.Pair
	if now != s.own {
		here = WithSize(s.Pair, now)
		p.Guest = s.files.Fingerprint(here)
	}
	p.Memory, p.SMP, p.Disks = now.Memory, now.SMP, s.Disks()
	if resized := Resized(here, p.Disks); resized != nil && p.Disks != nil {
		if g := s.files.Fingerprint(resized); g != p.Guest {
			p.GuestNow = g
		}
	}
}

// Agree looks whether the guest that the primary's node describes is the one here, but for its size and that of its disks. If so the
// description is made that of the guest here. The result are the sizes of the disks if they are not those configured.
func (s *Sizes) Agree(p *pair.Prepare) (disks []int64) {
	if p.Guest == s.fingerprint {
		return nil
	}
	here := s.Asked(p)
	if s.files.Fingerprint(here) == p.Guest {
		p.Guest = s.fingerprint
		return nil
	}
	if now := Resized(here, p.Disks); now != nil && s.Disks() != nil && s.files.Fingerprint(now) == cmp.Or(p.GuestNow, p.Guest) {
		p.Guest = s.fingerprint
		return p.Disks
	}
	return nil
}
