package config

// Peer returns the first node of the pair that is not node, or the zero value.
//
// Deprecated: Use Pair.Nodes, because a pair can have more than two nodes.
func (p *Pair) Peer(node string) PairNode {
	for _, other := range p.Nodes {
		if other.Name != node {
			return other
		}
	}
	return PairNode{}
}
