package coordinator

import (
	"context"
	"encoding/json"

	"colod/coordinator/api"
	"colod/coordinator/peer"
	"colod/internal/fallback"
	"colod/internal/sys/netconn"
	"colod/internal/sys/priority"
)

// reportHostFallbacks reports which rights this process lacks that it can do without.
func reportHostFallbacks(ctx context.Context) {
	if err := priority.Refusal(); err != nil {
		fallback.OrdinaryPriority.Report(ctx, err.Error())
	}
	if err := netconn.CheckBuffers(); err != nil {
		fallback.SmallBuffers.Report(ctx, err.Error())
	}
}

// pairFallbacks are those of one VM on one host. Both hosts of a VM show them, because people look
// at only one. The generation keeps those of an earlier secondary out of the status.
type pairFallbacks struct {
	Generation uint64              `json:"generation"`
	List       []fallback.Fallback `json:"list"`
}

// mostFallbackBytes keeps the fallbacks of many VMs from making the host's facts larger than a frame.
const mostFallbackBytes = peer.MaxFrame / 8

// collectFallbacks returns what this host sends to the others, by pair. Those that do not fit are
// shown only here.
func collectFallbacks(pairs []api.PairStatus) map[string]pairFallbacks {
	all := map[string]pairFallbacks{}
	room := mostFallbackBytes
	for i := range pairs {
		p := &pairs[i]
		if len(p.Fallbacks) == 0 {
			continue
		}
		entry := pairFallbacks{p.Generation, p.Fallbacks}
		text, err := json.Marshal(entry)
		if size := len(text) + len(p.Pair) + len(`"":,`); err == nil && size <= room {
			all[p.Pair], room = entry, room-size
		}
	}
	return all
}

// listRemoteFallbacks returns what another host has last sent of the pair.
func (n *Node) listRemoteFallbacks(node string, st *api.PairStatus) []fallback.Fallback {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if o := n.others[node]; o != nil && o.fallbacks[st.Pair].Generation == st.Generation {
		return o.fallbacks[st.Pair].List
	}
	return nil
}
