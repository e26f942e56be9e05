package peer

import (
	"maps"
	"math"
	"slices"

	"colod/coordinator/site/placement"
	"colod/coordinator/witness/registry"
)

// This file keeps what the other hosts report of themselves in their facts messages, and answers
// questions about it. A host's entry is its description of itself, as in the registry.
//
// Each host sends that message regularly. The registry is the part of the witness in which hosts
// publish the same facts. A view is the state of one VM as one host sees it. A spare is a host that
// may run the secondary of a VM that does not list it.

// Report is the part of a host's facts message that a [Set] keeps.
type Report struct {
	Entry registry.Node
	Site  string // the digest of the host's description of the site
	// Views is the state of the host's VMs. If it is nil, the earlier Views and Fallbacks stay.
	Views     []registry.View
	Fallbacks map[string]VMFallbacks
}

// Keep stores a host's report. It returns false if the host is not in the Set.
func (s *Set) Keep(from string, r *Report) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.others[from]
	if o == nil {
		return false
	}
	s.noteAgentPort(o.entry, &r.Entry)
	o.entry, o.site = &r.Entry, r.Site
	if r.Views != nil {
		o.views, o.fallbacks = r.Views, r.Fallbacks
	}
	return true
}

// Peer returns a connected host's description of itself. It returns nil if the host is not
// connected, or has sent no description yet.
func (s *Set) Peer(name string) *registry.Node {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if o := s.others[name]; o != nil && o.up {
		return o.entry
	}
	return nil
}

// LastEntry returns a host's last description of itself, even if the host is lost. It returns nil
// if the host has sent none since the daemon's start.
func (s *Set) LastEntry(name string) *registry.Node {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if o := s.others[name]; o != nil {
		return o.entry
	}
	return nil
}

// ListLastReports returns the last entry of each host, and all that these hosts have reported of
// their VMs. A host that has not described itself gets an entry with only its addresses.
func (s *Set) ListLastReports() (entries []registry.Node, views []registry.View) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, name := range slices.Sorted(maps.Keys(s.others)) {
		o := s.others[name]
		e := registry.Node{Name: name, Address: o.listed.Address, Paths: o.listed.Paths}
		if o.entry != nil {
			e = *o.entry
		}
		entries, views = append(entries, e), append(views, o.views...)
	}
	return entries, views
}

// ListViews returns what the connected hosts have reported about a VM.
func (s *Set) ListViews(name string) (views []registry.View) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for _, o := range s.others {
		for _, v := range o.views {
			if o.up && v.Pair == name {
				views = append(views, v)
			}
		}
	}
	return views
}

// ListDiffering returns the connected hosts whose description of the site has another digest.
func (s *Set) ListDiffering(digest string) (names []string) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	for name, o := range s.others {
		if o.up && o.site != "" && o.site != digest {
			names = append(names, name)
		}
	}
	return names
}

// MemoryIsShort reports whether a connected host has announced that it is short of memory.
func (s *Set) MemoryIsShort(host string) bool {
	e := s.Peer(host)
	return e != nil && e.MemShort
}

// Candidates returns the facts of the hosts that could run a VM's secondary: the hosts in ready
// and, unless only is set, the connected spares.
func (s *Set) Candidates(ready []string, only bool) []placement.Facts {
	s.mu.RLock()
	defer s.mu.RUnlock()
	var all []placement.Facts
	for _, name := range slices.DeleteFunc(slices.Clone(ready), s.IsCutOff) {
		if o := s.others[name]; o != nil && o.entry != nil {
			f := FactsOf(o.entry)
			// The pair machine has newer knowledge of the VM's maintenance.
			f.Maintenance = ""
			all = append(all, f)
		} else {
			all = append(all, s.unknownFacts(name))
		}
	}
	if only {
		return all
	}
	for _, name := range slices.Sorted(maps.Keys(s.others)) {
		// A spare counts if it is connected, is not listed above, and still belongs to the site.
		if o := s.others[name]; o.up && o.entry != nil && o.entry.Spare && !slices.Contains(ready, name) && !s.IsCutOff(name) {
			all = append(all, FactsOf(o.entry))
		}
	}
	return all
}

// FactsOf returns a host's description, and what follows from it for the choice of a host.
func FactsOf(e *registry.Node) placement.Facts {
	// A host that lists no accelerator has not examined its QEMU yet.
	return placement.Facts{Node: *e, Starting: len(e.Accel) == 0, TooOld: e.ExplainTooOld(), NoAgentPort: e.LacksAgentPort()}
}

// unknownFacts returns the facts of a host that has not described itself. They rule the host out
// only for a VM with the guest agent's port, if the host was never seen to know that port.
func (s *Set) unknownFacts(name string) placement.Facts {
	return placement.Facts{Name: name, MemTotal: math.MaxUint64, MemFree: math.MaxUint64, NoAgentPort: !s.hasAgentPortNote(name)}
}
