package driver

import (
	"slices"
	"sync"

	"colod/coordinator/pair"
	"colod/coordinator/witness/rollcall"
)

// Peers are the other hosts of a VM: those that its configuration lists, and those that Meet has
// added, such as a spare. Peers tells the pair machine when one of them connects or is lost. It is
// safe for concurrent use.
type Peers struct {
	post     func(pair.Event)
	ifUp     func(name string, fn func())
	announce func() // announces the VM's address on its network

	mu    sync.Mutex
	names []string
	stake rollcall.Stake // see Stake

	lost sync.Map // the names of the hosts whose last report was Down
}

// Stake returns the role, the copy and the network cards that the VM had on this host after the
// pair machine's last event. They are for the roll call, in which hosts that have lost contact
// report to the witness (package rollcall).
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

// Up tells the pair machine that a host is connected, if that host is one of the peers.
func (p *Peers) Up(name string) {
	if p.has(name) {
		p.postUp(name)
		// The last frames that the host sent before it was lost may have drawn the VM's address to
		// it.
		go p.announce()
	}
}

// Down tells the pair machine once that a host is lost, if that host is one of the peers.
func (p *Peers) Down(name, reason string) {
	if _, isTold := p.lost.LoadOrStore(name, true); !isTold && p.has(name) {
		p.post(pair.PeerDown{Peer: name, Reason: reason})
	}
}

// Meet adds a host to the peers, even if the VM's entry does not list it.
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

// Tell tells the pair machine that a host is connected, if it is.
func (p *Peers) Tell(name string) {
	p.ifUp(name, func() { p.postUp(name) })
}
