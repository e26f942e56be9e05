package roster

import (
	"fmt"

	"colod/coordinator/config"
	"colod/coordinator/internal/settings"
	"colod/coordinator/pair"
)

// Some changes of an entry need a new secondary, so the VM is unprotected until it has been copied
// again. This file finds out whether a change has that effect.

// explainLoss says why a VM loses its secondary when this host goes from the entry old to next. It
// returns "" if the VM keeps its secondary, or has none. shared says that the other hosts get the
// change too. explainLoss must be called before the change.
func (r *Roster) explainLoss(old, next *config.Pair, shared bool) string {
	if old == nil || next == nil || len(listChangedKeys(old, next)) == 0 {
		return ""
	}
	st, _ := r.daemon.PairStatus(old.Name)
	hasCopy := st.Protected() || st.State == pair.Syncing.String()
	peerIsProtected := st.Peer.State == pair.Protected.String() || st.Peer.State == pair.Checkpointing.String()
	// There is a secondary to lose if this host's status shows one. A change that reaches the other
	// hosts also counts if only the other host reports that the VM is protected.
	if !hasCopy && (!shared || !peerIsProtected) {
		return ""
	}
	if why := settings.ExplainNewSecondary(old, next); why != "" {
		return why
	}
	// This host could follow the change. But the primary's or the secondary's host may run a
	// release that takes settings (Offer), and cannot change them in a running driver (OfferLive).
	for _, host := range []string{st.Speaker, st.Standby} {
		if peer := r.daemon.Peer(host); shared && peer != nil && r.daemon.Offers(host, settings.Offer) && !r.daemon.Offers(host, settings.OfferLive) {
			return fmt.Sprintf("host %s has colod %s, which needs one for every changed setting", host, peer.Colod)
		}
	}
	return ""
}

// checkLoss is explainLoss for a change of the site's settings. It also refuses the change if any
// host would replace its driver at a moment when that disturbs the VM: see checkUndisturbed. This
// host must decide that for all, because a secondary's host of an earlier release cannot know it.
func (r *Roster) checkLoss(old, next *config.Pair) (string, error) {
	loss := r.explainLoss(old, next, true)
	if loss == "" && settings.ExplainNewSecondary(old, next) == "" {
		return "", nil
	}
	return loss, r.checkUndisturbed(old.Name)
}
