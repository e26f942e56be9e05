package wizard

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/client"
	"colod/internal/exitcode"
)

// This file is colod setup on a machine that joins. The first host, on which colod setup waits, has
// shown a code. With that code the machine fetches a grant: its certificates and the common
// settings (package setup).

// Join sets up this machine as the host or the witness that the code is for.
func (w *Wizard) Join(ctx context.Context, code setup.Code) error {
	if os.Geteuid() != 0 {
		return errNotRoot
	}
	w.joining = true
	switch code.Role {
	case setup.Witness:
		return w.joinWitness(ctx, code)
	case setup.Share:
		return w.receiveAuthorities(ctx, code)
	}
	return w.joinHost(ctx, code)
}

// joinHost sets up this host as another host of the cluster.
func (w *Wizard) joinHost(ctx context.Context, code setup.Code) error {
	there, err := fileExists(setup.Config)
	if err != nil {
		return err
	}
	if there {
		return fmt.Errorf("this host is configured already: %s exists, and colod setup replaces no configuration. systemctl start colod starts it. To set the host up again, move the file away first", setup.Config)
	}
	if err := w.checkHost(ctx); err != nil {
		return err
	}
	n, err := w.askHost(ctx, setup.Towards(code))
	if err != nil {
		return err
	}
	first := ""
	err = w.fetchGrant(ctx, code, n, func(g *setup.Grant) error {
		if first = g.First; n.Timeout > g.Timeout {
			w.printf("Warning: %s does not know of this bond. Set heartbeat.timeout to %s in %s there too, and restart colod.", first, n.Timeout, setup.Config)
		}
		if err := setup.Conflict("/", setup.HostFiles(n, g)); err != nil {
			return err
		}
		if err := w.saveKeysOnNewHost(g.Keys); err != nil {
			return err
		}
		return w.configureHost(ctx, n, g)
	})
	if err != nil {
		return err
	}
	return w.finish(ctx, n.Name, first)
}

// joinWitness configures and starts Debian's etcd here.
func (w *Wizard) joinWitness(ctx context.Context, code setup.Code) error {
	if _, err := exec.LookPath("etcd"); err != nil {
		return errors.New("etcd is not installed: copy the program colod-witness here, and type the line with it; or apt-get install --no-install-recommends --no-remove -y etcd-server")
	}
	n, err := w.askNameAndAddress(ctx, setup.Towards(code))
	if err != nil {
		return err
	}
	r := setup.Request{Name: n.Name, Address: n.Address}
	err = w.fetchGrant(ctx, code, n, func(g *setup.Grant) error {
		if err := setup.Write("/", setup.WitnessFiles(r, g)); err != nil {
			return err
		}
		w.printf("Wrote /etc/default/etcd and the certificates in /etc/etcd.")
		for _, do := range []string{"enable", "restart"} {
			if err := client.Systemctl(ctx, do, "etcd"); err != nil {
				return err
			}
		}
		if err := installFollower(ctx, r); err != nil {
			return err
		}
		return setup.Reach(ctx, []string{r.Endpoint()}, g.Etcd)
	})
	if err != nil {
		return err
	}
	if w.PrintJSON != nil {
		w.PrintJSON(map[string]any{"witness": n.Name, "endpoint": r.Endpoint()})
		return nil
	}
	w.printf("etcd runs here. The witness is complete.")
	return nil
}

// fetchGrant redeems the code at the first host, and passes the certificates and settings to apply.
func (w *Wizard) fetchGrant(ctx context.Context, code setup.Code, n setup.LocalHost, apply func(*setup.Grant) error) error {
	conn, err := setup.Dial(ctx, code)
	if ctx.Err() != nil {
		return exitcode.ErrInterrupted
	}
	if err != nil {
		return err
	}
	last := ""
	err = setup.Join(ctx, conn, code, setup.Request{Name: n.Name, Address: n.Address, Keeps: code.Role != setup.Witness}, func(what string) {
		if what != last {
			last = what
			w.printf("Waiting for %s.", what)
		}
	}, apply)
	if err != nil && ctx.Err() != nil {
		return exitcode.ErrInterrupted
	}
	return err
}
