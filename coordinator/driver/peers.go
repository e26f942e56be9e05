package driver

import (
	"slices"
	"sync"

	"colod/coordinator/internal/rollcall"
	"colod/coordinator/pair"
)

// Peers are the nodes that have to do with a pair. Safe for use by many goroutines.
type Peers struct {
	post     func(pair.Event)
	ifUp     func(name string, fn func())
	announce func() // the guest's address

	mu    sync.Mutex
	names []string
	stake rollcall.Stake

	lost sync.Map // the names of which Down was the last word
}

// Stake is what the VM had on this host after its last event.
func (p *Peers) Stake() rollcall.Stake {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.stake
}

func (p *Peers) setStake(s rollcall.Stake) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stake = s
}

func (p *Peers) postUp(name string) {
	p.post(pair.PeerUp{Peer: name})
	p.lost.Delete(name)
}

func (p *Peers) has(name string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Contains(p.names, name)
}

// Up tells the pair that a node is connected, if the node has to do with the pair.
func (p *Peers) Up(name string) {
	if p.has(name) {
		p.postUp(name)
		go p.announce() // it may have drawn the guest's address to itself with its last word
	}
}

// Down tells the pair once that a node is lost, if the node has to do with the pair.
func (p *Peers) Down(name, reason string) {
	if _, isTold := p.lost.LoadOrStore(name, true); !isTold && p.has(name) {
		p.post(pair.PeerDown{Peer: name, Reason: reason})
	}
}

// Meet lets the pair know a node that has to do with it, also without being in its list.
func (p *Peers) Meet(name string) {
	p.mu.Lock()
	known := slices.Contains(p.names, name)
	if !known {
		p.names = append(p.names, name)
	}
	p.mu.Unlock()
	if !known {
		p.Tell(name)
	}
}

// Tell tells the pair that a node is up, if it is.
func (p *Peers) Tell(name string) {
	p.ifUp(name, func() { p.postUp(name) })
}
