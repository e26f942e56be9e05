package vmimport

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/site"
	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
)

// witnessPatience limits the question to the witness, which includes a new connection.
const witnessPatience = 10 * time.Second

// ConfirmNewest returns an error unless the witness confirms that no other host has run the VM
// after this one. The ledger, this host's own note of the state of its images that [Newest] reads,
// cannot tell, because a host that was off has not learned that the VM continued elsewhere. It
// needs no daemon.
func ConfirmNewest(ctx context.Context, cfg *config.Config, name string) error {
	ctx, cancel := context.WithTimeout(ctx, witnessPatience)
	defer cancel()
	switch r, err := readRecord(ctx, cfg, name); {
	case err != nil:
		return fmt.Errorf("cannot ask the witness whether this host has the newest disks: %w", err)
	case r.Exists() && r.Primary != cfg.Node:
		return fmt.Errorf("the disks of this host may be out of date, because the witness names host %s as the last one that ran the VM: run the command there", r.Primary)
	}
	return nil
}

// readRecord asks the witness that this host has used. Another one would know nothing of the VM.
func readRecord(ctx context.Context, cfg *config.Config, name string) (none witness.Record, err error) {
	kept := witness.Kept(filepath.Join(cfg.StateDir, "arbiter.id"))
	if id, err := kept.Read(); err != nil {
		return none, err
	} else if id == "" { // only the daemon may name a new witness
		return none, errors.New("colod has not used one on this host yet")
	}
	if e := site.FollowWitness(cfg).Arbiter.Etcd; e != nil {
		a, err := etcd.Open(ctx, etcd.Config{
			Endpoints: e.Endpoints, Prefix: strings.TrimSuffix(e.Prefix, "/"), Timeout: witnessPatience, Kept: kept,
			TLS: etcd.TLS{CA: e.CA, Cert: e.Cert, Key: e.Key, ServerName: e.ServerName},
		})
		if err != nil {
			return none, err
		}
		defer a.Close()
		return a.Get(ctx, name)
	}
	if cfg.Arbiter.File == nil {
		return none, errors.New("the configuration names none")
	}
	if _, err := os.Stat(cfg.Arbiter.File.Path); err != nil { // OpenFile would make the directory
		return none, err
	}
	a, err := witness.OpenFile(cfg.Arbiter.File.Path)
	if err == nil {
		err = a.Keep(kept)
	}
	if err != nil {
		return none, err
	}
	return a.Get(ctx, name)
}
