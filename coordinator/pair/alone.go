package pair

// In Syncing, the VM is being copied to a new secondary. The first checkpoint is taken in the step
// syncArming, and the ownership record gets the secondary in syncRecording (syncing.go).

// IsOnlyCopy reports whether this host has the primary, and no secondary can take over from an
// earlier moment than the present one. A new secondary begins with its first checkpoint, so that
// also holds while the VM is being copied.
func (m *Machine) IsOnlyCopy() bool {
	isBeforeCheckpoint := m.state == Syncing && m.syncing.step != syncArming && m.syncing.step != syncRecording
	return m.role == Primary && (m.state == Unprotected || isBeforeCheckpoint)
}
