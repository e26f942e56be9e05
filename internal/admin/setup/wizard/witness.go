package wizard

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/arbiter"
	"colod/coordinator/arbiter/etcd"
	"colod/coordinator/config"
)

// acceptWitness is what the hosts need before they use a witness that has lost its data.
const acceptWitness = `The hosts refuse a new, empty witness until you accept it. Make sure that each guest runs on one host only. Then:
  1. On all hosts: systemctl stop colod
  2. On all hosts: rm /var/lib/colod/arbiter.id
  3. On all hosts, first where the guests run: systemctl start colod
The new witness does not know which guests were shut down on purpose, so these start again.`

// repairWitness is the advice for a witness that colod cannot use.
const repairWitness = `If the witness is switched off or unreachable, start it or repair its network.
To replace a witness that colod setup made, run this on the first host: colod setup --witness
Add --witness-ssh HOST and --witness-program FILE to do it over ssh. Skip this if the new witness is set up already.
` + acceptWitness

// renewalWait is how long colod gets to connect again to a witness that was restarted. Tests change it.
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

// checkWitnessIdentity returns a *witnessError if etcd is not the cluster that the node of cfg has
// used. The daemon notices that only at its next check, seconds later. All other faults are left
// to the daemon. cfg may be nil.
func checkWitnessIdentity(ctx context.Context, cfg *config.Config) error {
	if cfg == nil || cfg.Arbiter.Etcd == nil {
		return nil
	}
	kept := arbiter.Kept(filepath.Join(cfg.StateDir, "arbiter.id"))
	if id, err := kept.Read(); err != nil || id == "" { // only the daemon may create the file
		return nil
	}
	e := cfg.Arbiter.Etcd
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

// warnIfWitnessRefused names the remaining steps if colod does not use the witness that was just set
// up. Without a daemon here there is nothing to report.
func (w *Wizard) warnIfWitnessRefused(ctx context.Context) {
	for end := time.Now().Add(renewalWait); ; {
		cl, err := w.Daemon.FetchCluster(ctx)
		if err != nil {
			return
		}
		var unusable *witnessError
		if !errors.As(w.checkWitness(ctx, cl), &unusable) {
			return
		}
		if !time.Now().Before(end) {
			w.printf("WARNING: colod does not use this witness yet, so no host can take over: %s\n%s", unusable.reason, acceptWitness)
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(500 * time.Millisecond):
		}
	}
}
