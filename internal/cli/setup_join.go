package cli

import (
	"context"
	"errors"
	"fmt"
	"os/exec"

	"colod/internal/admin/setup"
)

// joinHost sets up this host as a further one of the cluster.
func (s *setting) joinHost(ctx context.Context, code setup.Code) error {
	there, err := exists(setup.Config)
	if err != nil {
		return err
	}
	if there {
		return fmt.Errorf("this host is configured already: %s exists, and colod setup replaces no configuration. systemctl start colod starts it. To set the host up again, move the file away first", setup.Config)
	}
	if err := s.look(ctx); err != nil {
		return err
	}
	n, err := s.who(ctx, setup.Towards(code))
	if err != nil {
		return err
	}
	first := ""
	err = s.join(ctx, code, n, func(g *setup.Grant) error {
		first = g.First
		return s.configure(ctx, n, g)
	})
	if err != nil {
		return err
	}
	return s.finish(ctx, n.Name, first)
}

// joinWitness configures and starts Debian's etcd here.
func (s *setting) joinWitness(ctx context.Context, code setup.Code) error {
	if _, err := exec.LookPath("etcd"); err != nil {
		return errors.New("etcd is not installed: copy the program colod-witness here, and type the line with it; or apt-get install --no-install-recommends --no-remove -y etcd-server")
	}
	n, err := s.named(ctx, setup.Towards(code))
	if err != nil {
		return err
	}
	r := setup.Request{Name: n.Name, Address: n.Address}
	err = s.join(ctx, code, n, func(g *setup.Grant) error {
		if err := setup.Write("/", setup.WitnessFiles(r, g)); err != nil {
			return err
		}
		s.say("Wrote /etc/default/etcd and the certificates in /etc/etcd.")
		for _, do := range []string{"enable", "restart"} {
			if err := systemctl(ctx, do, "etcd"); err != nil {
				return err
			}
		}
		return setup.Reach(ctx, []string{r.Endpoint()}, g.Etcd)
	})
	if err != nil {
		return err
	}
	if s.json {
		s.printJSON(map[string]any{"witness": n.Name, "endpoint": r.Endpoint()})
		return nil
	}
	s.say("etcd runs here. The witness is complete.")
	return nil
}

func (s *setting) join(ctx context.Context, code setup.Code, n setup.Node, apply func(*setup.Grant) error) error {
	conn, err := setup.Dial(ctx, code)
	if ctx.Err() != nil {
		return errInterrupted
	}
	if err != nil {
		return err
	}
	last := ""
	err = setup.Join(ctx, conn, code, setup.Request{Name: n.Name, Address: n.Address}, func(what string) {
		if what != last {
			last = what
			s.say("Waiting for %s.", what)
		}
	}, apply)
	if err != nil && ctx.Err() != nil {
		return errInterrupted
	}
	return err
}
