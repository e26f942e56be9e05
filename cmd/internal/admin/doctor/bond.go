package doctor

import (
	"colod/coordinator/config"
	"colod/internal/sys/hostnet"
)

// checkBond names a bond that is the only way to the other hosts, and too slow for the heartbeats.
func checkBond(add adder, c *config.Config) {
	self := config.PairNode{Address: c.Listen}
	if len(c.Pairs) > 0 {
		self = c.Pairs[0].NodeOf(c.Node)
	}
	if name := hostnet.FindBond(self.Address); name != "" && len(self.Paths) == 0 && c.Heartbeat.Timeout.D() < hostnet.BondTimeout {
		add("bond", Note, hostnet.BondCure, "a pulled cable of %s can interrupt heartbeats for longer than %s, which costs the protection if it also leads to the witness", name, c.Heartbeat.Timeout.D())
	}
}
