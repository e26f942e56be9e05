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

// This file reports the host's fallbacks, and shares each VM's fallbacks with the other hosts. A
// fallback is a slower or weaker way in which colod works because a host lacks something.

// reportHostFallbacks reports the optional privileges that this process lacks.
func reportHostFallbacks(ctx context.Context) {
	if err := priority.Refusal(); err != nil {
		fallback.OrdinaryPriority.Report(ctx, err.Error())
	}
	if err := netconn.CheckBuffers(); err != nil {
		fallback.SmallBuffers.Report(ctx, err.Error())
	}
}

// pairFallbacks are the fallbacks of one VM on one host. Both hosts of a VM show them, because
// people look at only one host. The generation keeps the fallbacks of an earlier secondary out of
// the status.
type pairFallbacks struct {
	Generation uint64              `json:"generation"`
	List       []fallback.Fallback `json:"list"`
}

// mostFallbackBytes keeps the fallbacks of many VMs from making the facts message larger than a
// frame of the control connection.
const mostFallbackBytes = peer.MaxFrame / 8

// collectFallbacks returns the fallbacks that this host sends to the others, by VM. Fallbacks that
// do not fit into the message are shown only on this host.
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

// listRemoteFallbacks returns the VM's fallbacks that another host has sent last, if they belong to
// the present generation.
func (n *Node) listRemoteFallbacks(node string, st *api.PairStatus) []fallback.Fallback {
	n.mu.RLock()
	defer n.mu.RUnlock()
	if o := n.others[node]; o != nil && o.fallbacks[st.Pair].Generation == st.Generation {
		return o.fallbacks[st.Pair].List
	}
	return nil
}
