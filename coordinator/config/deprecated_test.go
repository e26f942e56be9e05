package config

import (
	"testing"
)

func TestDeprecatedPeer(t *testing.T) {
	p := Pair{Nodes: []PairNode{{Name: "a"}, {Name: "b"}, {Name: "c"}}}
	if ofA, ofC := p.Peer("a").Name, p.Peer("c").Name; ofA != "b" || ofC != "a" {
		t.Errorf("the peer of a is %q, and that of c is %q", ofA, ofC)
	}
	p.Nodes = p.Nodes[:1]
	if peer := p.Peer("a").Name; peer != "" {
		t.Errorf("a single node has the peer %q", peer)
	}
}
