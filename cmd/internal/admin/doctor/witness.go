package doctor

import (
	"context"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/config"
)

// checkWitness asks each member of etcd whether it is well. One of several members may be unreachable,
// and VMs run without any member.
func checkWitness(ctx context.Context, add adder, c *config.Config) {
	e := c.Arbiter.Etcd
	if e == nil || e.ServerName != "" { // setup.Reach cannot verify another name than the endpoint's
		return
	}
	const what = "witness"
	id, err := setup.ReadIdentity(e.CA, e.Cert, e.Key)
	if err != nil {
		add(what, Note, "run colod doctor as root, or renew the files of arbiter.etcd", "etcd cannot be asked: %v", err)
		return
	}
	for _, endpoint := range e.Endpoints {
		if err := setup.Reach(ctx, []string{endpoint}, id); err != nil {
			add(what, Note, "start it, and open its TCP port in the firewall: colod-witness status or systemctl status etcd there shows more", "no host can take over without it: %v", err)
		} else {
			add(what, OK, "", "etcd answers at %s", endpoint)
		}
	}
}
