package pair

// damaged is why the guest should not go to a node as planned: its disks are damaged, and the guest's would be no better there. If the guest is
// lost here, that node takes over all the same. "" if nothing is known against it.
func (m *Machine) damaged(node string) string {
	if m.damage.Node != node || node == "" {
		return ""
	}
	return "the disks of host " + node + " may be damaged: " + m.damage.How + "; colod disk repair " + m.cfg.Pair + " copies them again"
}

// damageThere is what the secondary is to know of its disks.
func (m *Machine) damageThere() string {
	if m.role != Speaker || m.damage.Node != m.with || m.with == "" {
		return ""
	}
	return clip(m.damage.How)
}
