package pair

// explainDamage returns why the VM should not be moved to a host on request: that host's disks are
// damaged. It returns "" if no damage is known. If the primary is lost, that host takes over
// anyway.
func (m *Machine) explainDamage(node string) string {
	if m.damage.Node != node || node == "" {
		return ""
	}
	return "the disks of host " + node + " may be damaged: " + m.damage.How + "; colod disk repair " + m.cfg.Pair + " copies them again"
}

// describeSecondaryDamage returns how the secondary's disks are damaged, or "". The primary sends
// this in its status.
func (m *Machine) describeSecondaryDamage() string {
	if m.role != Speaker || m.damage.Node != m.partner || m.partner == "" {
		return ""
	}
	return clip(m.damage.How)
}
