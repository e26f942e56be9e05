package doctor

import (
	"colod/coordinator/config"
	"colod/internal/sys/hostnet"
)

// checkBond notes a bond of network cards that is the only path to the other hosts, if it may take
// longer than the heartbeat timeout to switch to another cable.
func checkBond(add adder, c *config.Config) {
	self := config.PairNode{Address: c.Listen}
	if len(c.Pairs) > 0 {
		self = c.Pairs[0].NodeOf(c.Node)
	}
	if name := hostnet.FindBond(self.Address); name != "" && len(self.Paths) == 0 && c.Heartbeat.Timeout.D() < hostnet.BondTimeout {
		add("bond", Note, hostnet.BondCure, "a pulled cable of %s can interrupt heartbeats for longer than %s, which costs the protection if it also leads to the witness", name, c.Heartbeat.Timeout.D())
	}
}
