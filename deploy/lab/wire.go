package lab

import (
	"context"
	"fmt"
	"strings"
)

// SlowWire limits the rate of the network between the lab's hosts a and b, which carries the
// checkpoints. rate has the syntax of tc(8), such as "1gbit". undo removes the limit.
func (l *Lab) SlowWire(ctx context.Context, rate string) (undo func(), err error) {
	var slow [][2]string // host and device
	undo = func() {
		for _, s := range slow {
			_ = l.Command(context.Background(), s[0], "tc", "qdisc", "del", "dev", s[1], "root").Run() // it may be gone with the lab
		}
	}
	for _, host := range []string{HostA, HostB} {
		out, err := l.Command(ctx, host, "ip", "-o", "-4", "address", "show", "to", HostAIPv4+"/24").Output()
		f := strings.Fields(string(out))
		if err != nil || len(f) < 2 {
			undo()
			return nil, fmt.Errorf("make the hosts' wire slow: host %s has no device on it: %q, %v", host, out, err)
		}
		args := []string{"tc", "qdisc", "add", "dev", f[1], "root", "tbf", "rate", rate, "burst", "256kb", "latency", "50ms"}
		if out, err := l.Command(ctx, host, args...).CombinedOutput(); err != nil {
			undo()
			return nil, fmt.Errorf("make the wire of host %s slow: %w: %s", host, err, out)
		}
		slow = append(slow, [2]string{host, f[1]})
	}
	return undo, nil
}
