package wizard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/coordinator/site"
	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
	"colod/internal/util/bounded"
	"colod/internal/util/termsafe"
)

// This file checks that the daemon can use the witness, and makes the hosts accept a witness that
// colod setup has renewed or replaced.

// repairWitness is the advice for a witness that colod cannot use.
const repairWitness = `If the witness is switched off or unreachable, start it or repair its network.
To replace a witness that colod setup made, or if it has another address, run: colod setup --witness
Add --witness-ssh HOST and --witness-program FILE to do it over ssh.
If the new witness is set up already, run: colod witness accept`

// renewalWait is how long colod gets to connect again to a witness that was restarted. Tests change
// it.
var renewalWait = 20 * time.Second

// witnessError says why colod on this host cannot use the witness.
type witnessError struct{ reason string }

func (e *witnessError) Error() string { return "the witness cannot be used: " + e.reason }

// checkWitness returns a *witnessError if the daemon that has answered with cl cannot use the
// witness. Reading the registry is not enough: a witness may answer, and refuse every takeover.
func (w *Wizard) checkWitness(ctx context.Context, cl *api.Cluster) error {
	st, err := w.Daemon.FetchStatus(ctx)
	if err != nil {
		return err
	}
	for _, p := range st.Supervision {
		if p.Part == "arbiter" && p.State == "failed" {
			return &witnessError{p.Reason}
		}
	}
	if cl.Problem != "" {
		return &witnessError{cl.Problem}
	}
	return checkWitnessIdentity(ctx, w.configured)
}

// checkWitnessIdentity returns a *witnessError if etcd is not the cluster that the host of cfg has
// used. The daemon notices that only at its next check, seconds later. All other faults are left
// to the daemon. cfg may be nil.
func checkWitnessIdentity(ctx context.Context, cfg *config.Config) error {
	if cfg == nil || cfg.Arbiter.Etcd == nil {
		return nil
	}
	kept := witness.Kept(filepath.Join(cfg.StateDir, "arbiter.id"))
	if id, err := kept.Read(); err != nil || id == "" { // only the daemon may create the file
		return nil
	}
	e := site.FollowWitness(cfg).Arbiter.Etcd
	// The client of etcd retries until the deadline of ctx, which may be that of setup's codes.
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(e.Timeout.D(), etcd.DefaultTimeout))
	defer cancel()
	a, err := etcd.Open(ctx, etcd.Config{
		Endpoints: e.Endpoints, Prefix: strings.TrimSuffix(e.Prefix, "/"), Timeout: e.Timeout.D(), Kept: kept,
		TLS: etcd.TLS{CA: e.CA, Cert: e.Cert, Key: e.Key, ServerName: e.ServerName},
	})
	if err != nil {
		return nil
	}
	defer a.Close()
	if err := a.Ready(ctx); errors.As(err, new(*etcd.OtherClusterError)) {
		return &witnessError{err.Error()}
	}
	return nil
}

// addWitnessAdvice appends the commands that repair the witness to an error about it.
func addWitnessAdvice(err error) error {
	if errors.As(err, new(*witnessError)) {
		return fmt.Errorf("%w\n%s", err, repairWitness)
	}
	return err
}

// acceptWitness makes the hosts use the witness that was just set up, and waits until colod here
// can. One that only has a new certificate needs nothing. Without a daemon here there is nothing to
// do.
func (w *Wizard) acceptWitness(ctx context.Context, req api.WitnessRequest) error {
	accepted := false
	for end := time.Now().Add(renewalWait); ; {
		var refusal error
		if !accepted {
			var answer *api.WitnessAnswer
			answer, refusal = w.Daemon.NewClient().AcceptWitness(ctx, req)
			if accepted = refusal == nil; accepted && len(answer.Moved)+len(req.Endpoint) > 0 {
				end = time.Now().Add(renewalWait)
				for _, line := range client.DescribeWitness(req, answer) {
					w.printf("%s", termsafe.Line(line))
				}
			}
		}
		cl, err := w.Daemon.FetchCluster(ctx)
		if err != nil && req.Endpoint != "" {
			return fmt.Errorf("%w; when colod runs, run: colod witness accept --endpoint %s", err, req.Endpoint)
		} else if err != nil {
			return ctx.Err()
		}
		starting := api.CodeOf(refusal) == api.CodeTemporary
		switch err = w.checkWitness(ctx, cl); {
		case err == nil && !starting:
			if refusal != nil {
				w.printf("WARNING: this host uses the witness, but others may not: %s", termsafe.Line(refusal.Error()))
			}
			return nil
		case refusal != nil && !starting, !time.Now().Before(end):
			return fmt.Errorf("the witness is set up, but colod does not use it, so no host can take over: %w", cmp.Or(refusal, err))
		}
		if err := bounded.Sleep(ctx, 500*time.Millisecond); err != nil {
			return err
		}
	}
}
