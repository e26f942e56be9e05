package stored_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"path/filepath"
	"slices"
	"testing"

	"github.com/rs/zerolog"

	"colod/compare/report"
	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/notes"
	"colod/coordinator/health/audit"
	"colod/coordinator/health/events"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/vmfiles"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/certs"
	"colod/internal/test/must"
	"colod/internal/test/stored"
	"colod/internal/util/history"
	"colod/qmp/disk"
	"colod/qmp/disk/activitylog"
)

// This file has the stored files whose readers are exported.

func TestStoredWitnessID(t *testing.T) {
	id, err := arbiter.Kept(stored.Copy(t, "a/arbiter.id").Path).Read()
	if err != nil || id != "60c80f3fe0f5e8863fd50aaa404ce6e8-409643c6e8423c2d" {
		t.Errorf("%q, %v", id, err)
	}
}

func TestStoredAuditLog(t *testing.T) {
	f := stored.Copy(t, "a/audit.log")
	all, err := audit.Open(f.Path, "a", zerolog.Nop()).Last(100, "")
	must.OK(t, err)
	f.CheckWhole(t, all)
}

// The files that the configuration names are missing, so only the stored copy can be used.
func TestStoredCertificates(t *testing.T) {
	for _, f := range []stored.File{stored.Copy(t, "a/certificates/node"), stored.Copy(t, "a/certificates/arbiter")} {
		missing := filepath.Join(f.Dir, "missing")
		kept := (&config.Config{StateDir: f.StateDir}).KeptCertificate(filepath.Base(f.Path))
		id, err := certs.LoadKept(missing, missing, missing, kept, "a")
		must.OK(t, err)
		if cert := id.Now().Cert; !slices.Contains(cert.Leaf.DNSNames, "a") || cert.PrivateKey == nil {
			t.Errorf("%s is for %q, or lacks its key", f.Path, cert.Leaf.DNSNames)
		}
	}
}

// The VM has written nothing in this session, so only the checksum says something.
func TestStoredActivityLog(t *testing.T) {
	data, err := (&disk.Layout{Dir: stored.Copy(t, "a/disks/guest/activity.log").Dir}).ReadActivity()
	must.OK(t, err)
	sizes := []int64{32 << 20}
	if regions, err := activitylog.Parse(data, "f8761521fe0d-2", sizes); err != nil || len(regions) != 1 || len(regions[0]) != 0 {
		t.Errorf("%v, %v", regions, err)
	}
	if _, err := activitylog.Parse(data, "f8761521fe0d-1", sizes); !errors.Is(err, activitylog.ErrInvalid) {
		t.Errorf("as the log of another session: %v", err)
	}
}

func TestStoredLedgers(t *testing.T) {
	for from, f := range map[string]stored.File{
		"b": stored.Copy(t, "a/disks/guest/ledger.json"), "a": stored.Copy(t, "b/disks/guest/ledger.json"),
	} {
		ledger, err := (&disk.Layout{Dir: f.Dir}).Ledger()
		if f.CheckWhole(t, ledger); err != nil || ledger.From != from {
			t.Errorf("%+v, %v", ledger, err)
		}
	}
}

func TestStoredSnapshot(t *testing.T) {
	f := stored.Copy(t, "a/disks/guest/snapshots/YWON4DIMLQPGGM3NFHN6Y5GMKG.json")
	layout := &disk.Layout{Dir: filepath.Dir(f.Dir), Disks: []disk.Disk{
		{Path: filepath.Join(t.TempDir(), "disk.raw"), Format: disk.Raw, Size: 32 << 20, Kind: disk.Replicated},
	}}
	all, err := layout.ListSaved(func(err error) { t.Error(err) })
	if err != nil || len(all) != 1 || all[0].Name != "first" {
		t.Fatalf("%+v, %v", all, err)
	}
	f.CheckWhole(t, all[0])
}

func TestStoredEvents(t *testing.T) {
	f := stored.Copy(t, "a/events/00000001.jsonl")
	store, err := history.Open[api.Event](f.Dir, history.Options{})
	must.OK(t, err)
	defer store.Close()
	var all []api.Event
	must.OK(t, store.Read(func(e api.Event) bool { all = append(all, e); return true }))
	f.CheckWhole(t, all)
}

// This file has only its modification time, which Git does not keep.
func TestStoredSignOfLife(t *testing.T) {
	if f := stored.Copy(t, "a/events/alive"); len(f.Data) > 0 {
		t.Errorf("the file has content that no reader reads: %q", f.Data)
	}
}

func TestStoredTimeline(t *testing.T) {
	f := stored.Copy(t, "a/events/timeline/00000001.jsonl")
	book, err := events.OpenBook(f.Dir, "a", nil)
	must.OK(t, err)
	defer book.Close()
	// The file has the entries in the order of their arrival, and the book sorts them.
	var lines []json.RawMessage
	must.OK(t, json.Unmarshal(f.JSON(), &lines))
	all := book.All().Entries
	if len(all) != len(lines) {
		t.Fatalf("%d entries of %d", len(all), len(lines))
	}
	for _, entry := range all {
		i := slices.IndexFunc(lines, func(line json.RawMessage) bool { return bytes.HasPrefix(line, []byte(`{"id":"`+entry.ID+`"`)) })
		if i < 0 {
			t.Fatalf("the file has no entry %+v", entry)
		}
		stored.CheckHas(t, entry, lines[i])
	}
}

func TestStoredNeededFiles(t *testing.T) {
	f := stored.Copy(t, "a/needed")
	var vms []vmfiles.VM
	must.OK(t, json.Unmarshal(f.Data, &vms))
	f.CheckWhole(t, vms)
	files, err := vmfiles.Load(f.StateDir, "")
	must.OK(t, err)
	if why := files["/run/colod-lab/sample/a/disk.raw"]; why == "" {
		t.Errorf("the VM's image is not among %v", files)
	}
}

func TestStoredSize(t *testing.T) {
	f := stored.Copy(t, "a/pairs/guest/size")
	last, err := guest.ReadLast(f.StateDir, "guest")
	if f.CheckWhole(t, last); err != nil || last.Size.Memory != 256<<20 || last.Size.SMP != 1 {
		t.Errorf("%+v, %v", last, err)
	}
}

func TestStoredNotes(t *testing.T) {
	open := func(f stored.File) (*notes.Notes, pair.Start) {
		return notes.Open(notes.Options{Dir: f.Dir, Log: zerolog.Nop(), Post: func(pair.Event) {}}, 1)
	}
	f := stored.Copy(t, "a/pairs/guest/newest-record")
	_, start := open(f)
	if f.CheckWhole(t, start.Last); start.Last.Record.Speaker != "a" || start.Last.Record.Standby != "b" {
		t.Errorf("the newest record is %+v", start.Last)
	}

	f = stored.Copy(t, "a/pairs/guest/maintenance")
	n, _ := open(f)
	n.Restore()
	f.CheckWhole(t, n.Maintenance())

	if _, start = open(stored.Copy(t, "b/pairs/guest/heir")); start.Heir != 6 {
		t.Errorf("host b is the heir of generation %d, want 6", start.Heir)
	}
}

func TestStoredReports(t *testing.T) {
	f := stored.Copy(t, "a/reports/guest/00000000000000000001.reports")
	var reasons []string
	rest := f.Data
	skipped, err := report.Read(f.Dir, report.Filter{}, func(r *report.Report) error {
		reasons = append(reasons, r.Reason)
		rest = rest[bytes.Index(rest, []byte(`{"version":`)):]
		var body json.RawMessage
		must.OK(t, json.NewDecoder(bytes.NewReader(rest)).Decode(&body))
		rest = rest[len(body):]
		stored.CheckHas(t, r, body)
		return nil
	})
	want := append(slices.Repeat([]string{"silence-secondary"}, 4), "payload", "payload", "payload")
	if err != nil || skipped > 0 || len(rest) > 0 || !slices.Equal(reasons, want) {
		t.Errorf("reasons %q, %d skipped, %d bytes left: %v", reasons, skipped, len(rest), err)
	}
}
