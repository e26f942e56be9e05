package peer

import (
	"encoding/json"

	"colod/coordinator/api"
	"colod/internal/fallback"
)

// This file shares each VM's fallbacks with the other hosts. A fallback is a slower or weaker way
// in which colod works because a host lacks something.

// VMFallbacks are the fallbacks of one VM on one host. Both hosts of a VM show them, because
// people look at only one host. The generation keeps the fallbacks of an earlier secondary out of
// the status.
type VMFallbacks struct {
	Generation uint64              `json:"generation"`
	List       []fallback.Fallback `json:"list"`
}

// mostFallbackBytes keeps the fallbacks of many VMs from making the facts message larger than a
// frame of the control connection.
const mostFallbackBytes = MaxFrame / 8

// CollectFallbacks returns the fallbacks that this host sends to the others, by VM. Fallbacks that
// do not fit into the message are shown only on this host.
func CollectFallbacks(vms []api.PairStatus) map[string]VMFallbacks {
	all := map[string]VMFallbacks{}
	room := mostFallbackBytes
	for i := range vms {
		p := &vms[i]
		if len(p.Fallbacks) == 0 {
			continue
		}
		entry := VMFallbacks{p.Generation, p.Fallbacks}
		text, err := json.Marshal(entry)
		if size := len(text) + len(p.Pair) + len(`"":,`); err == nil && size <= room {
			all[p.Pair], room = entry, room-size
		}
	}
	return all
}

// ListFallbacks returns the VM's fallbacks that another host has sent last, if they belong to
// the present generation.
func (s *Set) ListFallbacks(host string, st *api.PairStatus) []fallback.Fallback {
	s.mu.RLock()
	defer s.mu.RUnlock()
	if o := s.others[host]; o != nil && o.fallbacks[st.Pair].Generation == st.Generation {
		return o.fallbacks[st.Pair].List
	}
	return nil
}
