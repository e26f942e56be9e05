package doctor

import (
	"colod/coordinator/config"
	"colod/internal/sys/bond"
)

// checkBond names a bond that is the only way to the other hosts, and too slow for the heartbeats.
func checkBond(add adder, c *config.Config) {
	self := config.PairNode{Address: c.Listen}
	if len(c.Pairs) > 0 {
		self = c.Pairs[0].NodeOf(c.Node)
	}
	if name := bond.Find(self.Address); name != "" && len(self.Paths) == 0 && c.Heartbeat.Timeout.D() < bond.Timeout {
		add("bond", Note, bond.Cure, "a pulled cable of %s can interrupt heartbeats for longer than %s, which costs the protection if it also leads to the witness", name, c.Heartbeat.Timeout.D())
	}
}
