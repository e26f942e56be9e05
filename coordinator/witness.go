package coordinator

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/roster"
	"colod/coordinator/site"
	"colod/coordinator/site/witnessmove"
	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
)

// This file opens the client of the witness, and checks regularly that the witness would accept a
// takeover.
//
// A witness has an identity, which each host stores so that it notices another witness at the same
// address. colod witness accept replaces a lost witness. A witness and its successors form a
// "lineage", and a witness's "rank" is the number of its predecessors (package witnessmove).

// keptWitness is the file in state_dir that holds the witness's identity. It is not called
// "arbiter", because state_dir may have a directory of ownership records with that name.
const keptWitness = "arbiter.id"

// openWitness opens the witness that the configuration names. An unreachable etcd is no error. The
// daemon adopts the VMs that run on this host meanwhile, and reads their ownership records as soon
// as etcd is back.
func openWitness(ctx context.Context, cfg *config.Config, log zerolog.Logger, doubt func(error)) (roster.Witness, error) {
	kept := repairKept(cfg, log)
	if f := cfg.Arbiter.File; f != nil {
		a, err := witness.OpenFile(f.Path)
		if err != nil {
			return nil, err
		}
		return a, a.Keep(kept)
	}
	if e := site.FollowWitness(cfg).Arbiter.Etcd; e != nil {
		return etcd.Open(ctx, etcd.Config{
			Endpoints: e.Endpoints, Prefix: strings.TrimSuffix(e.Prefix, "/"), Timeout: e.Timeout.D(), Kept: kept, Doubt: doubt,
			TLS: etcd.TLS{CA: e.CA, Cert: e.Cert, Key: e.Key, ServerName: e.ServerName, Kept: cfg.KeptCertificate("arbiter")},
		})
	}
	return nil, errors.New("the configuration names no witness (arbiter section)")
}

// repairKept returns the file with the witness's identity, and repairs it if necessary. The saved
// ownership records name their witness too. That identity replaces a damaged file, or a file from
// before colod witness accept. A missing file is not restored, because an administrator removes the
// file to change to another witness.
func repairKept(cfg *config.Config, log zerolog.Logger) witness.Kept {
	path := filepath.Join(cfg.StateDir, keptWitness)
	kept := witness.Kept(path)
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return kept
	}
	stored, _ := kept.Read() // "" if it is damaged
	// A file without its last newline was cut short, and counts as damaged.
	if !bytes.HasSuffix(text, []byte("\n")) {
		stored = ""
	}
	id := stored
	// Without saved records, the hosts still compare their witnesses with each other.
	notes, _ := driver.ListSavedRecords(cfg.StateDir)
	for _, note := range notes {
		// Take the identity of a successor of the witness. If no identity is known, take that from
		// the record of any VM that is still configured.
		isHeir := witnessmove.IsSameLineage(id, note.Witness) && witnessmove.RankInLineage(note.Witness) > witnessmove.RankInLineage(id)
		if isHeir || id == "" && slices.ContainsFunc(cfg.Pairs, func(p config.Pair) bool { return p.Name == note.Record.VM }) {
			id = note.Witness
		}
	}
	if id == stored && id != "" {
		return kept
	}
	if stored == "" {
		_ = os.Remove(path) // Write reports what is in the way
	}
	err = kept.Write(id)
	log.Warn().AnErr("write", err).Str("witness", id).Msg(path + " is damaged or old; colod uses the witness of its last ownership records")
	if err != nil && stored == "" {
		return ""
	}
	return kept
}

// witnessRetry is the pause between two checks of a witness that has failed.
const witnessRetry = 500 * time.Millisecond

// CheckWitness returns why the witness would not accept a takeover by this host now.
func (d *Daemon) CheckWitness(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, d.cfg.Arbiter.Limit())
	defer cancel()
	if err := d.arb.Ready(ctx, d.roster.VMNames()...); err != nil {
		return err
	}
	return d.checkSameWitness()
}

// doubtWitness makes any failed request to the witness count for the witness's verdict, until a
// check succeeds.
func (d *Daemon) doubtWitness(err error) { d.sup.Recheck(supervise.PartWitness, err) }

// superviseWitness checks regularly that the witness is ready for a takeover. It also checks those
// parts of the witness that could fail unnoticed.
func (d *Daemon) superviseWitness() {
	limit := d.cfg.Arbiter.Limit()
	var firstFailure time.Time // of the checks that have failed in a row
	d.sup.Add(supervise.Part{
		Name: supervise.PartWitness, Every: lookEvery, Retry: min(lookEvery, witnessRetry), Limit: limit + time.Second, FailAfter: 2,
		Check: func(ctx context.Context) error {
			began := time.Now()
			err := d.CheckWitness(ctx)
			if err == nil {
				firstFailure = time.Time{}
				d.timeline.RecordWitness(time.Now(), "")
				return nil
			}
			why := &witness.NotReadyError{Problem: err.Error()}
			if errors.As(err, &why) && why.Refused {
				err = supervise.Certain(err)
			}
			// One quick failure stays out of the timeline. A refusal, a second failure in a row and
			// a timeout are recorded, with the time of the first failure.
			if why.Refused || !firstFailure.IsZero() || time.Since(began) >= limit {
				d.timeline.RecordWitness(cmp.Or(firstFailure, began), why.Problem)
			}
			firstFailure = cmp.Or(firstFailure, began)
			return err
		},
	})
	for _, p := range d.arb.Parts() {
		d.sup.Check(supervise.PartWitness+"/"+p.Name, 15*time.Second, limit+time.Second, 2, p.Check)
	}
	if d.cfg.Arbiter.Etcd != nil {
		d.sup.Check(supervise.PartWitness+"/place", 15*time.Second, 30*time.Second, 1, d.checkWitnessPlace)
	}
}

// checkWitnessPlace returns an error if the witness would fail together with this host. It is a
// part of its own, because such a witness still serves every other takeover.
func (d *Daemon) checkWitnessPlace(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second) // a silent name server is no finding
	defer cancel()
	own, _ := witness.ListOwnAddresses() // without them, nothing is found
	if !witness.DependsOn(ctx, site.FollowWitness(d.cfg).Arbiter.Etcd.Endpoints, own) {
		return nil
	}
	return errors.New("the witness runs on host " + d.cfg.Node + ", so the VMs stop if this host fails: " +
		"move it to a third machine with colod setup --witness. If etcd has further members, list all of them in arbiter.etcd.endpoints")
}

// checkSameWitness returns an error that names the hosts that use another witness. No VM can be
// protected together with such a host.
func (d *Daemon) checkSameWitness() error {
	var names []string
	for _, drv := range d.roster.Drivers() {
		names = append(names, drv.Strangers()...)
	}
	if len(names) == 0 {
		return nil
	}
	slices.Sort(names)
	return &witness.NotReadyError{
		Problem: strings.Join(slices.Compact(names), " and ") + " and this host use different witnesses, so they do not protect a VM together",
		Cure:    "after a new witness, run colod witness accept; otherwise correct the arbiter section of the wrong configuration. The log of colod there names the file to remove", Refused: true,
	}
}
