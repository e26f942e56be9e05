package roster

import (
	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/coordinator/site"
)

// Some changes of a VM's entry (its configuration) need a new secondary, so the VM is unprotected
// until it has been copied again. This file finds out whether a change has that effect.

// explainLoss says why a VM loses its secondary when this host goes from the entry old to next. It
// returns "" if the VM keeps its secondary, or has none. shared says that the other hosts get the
// change too. explainLoss must be called before the change.
func (r *Roster) explainLoss(old, next *config.Pair, shared bool) string {
	if old == nil || next == nil || len(listChangedKeys(old, next)) == 0 {
		return ""
	}
	st, _ := r.daemon.VMStatus(old.Name)
	hasCopy := st.Protected() || st.State == pair.Syncing.String()
	peerIsProtected := st.Peer.State == pair.Protected.String() || st.Peer.State == pair.Checkpointing.String()
	// There is a secondary to lose if this host's status shows one. A change that reaches the other
	// hosts also counts if only the other host reports that the VM is protected.
	if !hasCopy && (!shared || !peerIsProtected) {
		return ""
	}
	return site.ExplainNewSecondary(old, next)
}

// checkLoss is explainLoss for a change of the site's settings. It also refuses the change if any
// host would replace its driver at a moment when that disturbs the VM: see checkUndisturbed.
func (r *Roster) checkLoss(old, next *config.Pair) (string, error) {
	if site.ExplainNewSecondary(old, next) == "" {
		return "", nil
	}
	return r.explainLoss(old, next, true), r.checkUndisturbed(old.Name)
}
