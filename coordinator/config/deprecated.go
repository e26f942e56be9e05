package config

// Peer returns the VM's first host that is not node, or the zero value.
//
// Deprecated: Use Pair.Nodes, because a VM can have more than two hosts.
func (p *Pair) Peer(node string) PairNode {
	for _, other := range p.Nodes {
		if other.Name != node {
			return other
		}
	}
	return PairNode{}
}
