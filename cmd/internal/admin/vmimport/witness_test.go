package vmimport

import (
	"os"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/witness"
	"colod/internal/test/must"
)

func TestWitnessConfirmsNewest(t *testing.T) {
	state, records := t.TempDir(), t.TempDir()
	cfg := &config.Config{Node: "a", StateDir: state}
	cfg.Arbiter.File = &config.FileArbiter{Path: records}
	expect := func(want string) {
		t.Helper()
		if err := ConfirmNewest(t.Context(), cfg, "web1"); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	expect("has not used one")
	file, err := witness.OpenFile(records)
	must.OK(t, err)
	must.OK(t, file.Keep(witness.Kept(state+"/arbiter.id")))
	last, err := file.Get(t.Context(), "web1")
	must.OK(t, err)
	expect("") // no host has run the VM
	for _, c := range []struct {
		record witness.Record
		want   string
	}{
		{witness.Record{Primary: "b", Secondary: "a"}, "names host b"},
		{witness.Record{Primary: "b", Ended: true}, "names host b"},
		{witness.Record{Primary: "a", Ended: true}, ""},
	} {
		c.record.VM, c.record.Generation = "web1", last.Generation+1
		last, err = file.Swap(t.Context(), last, c.record)
		must.OK(t, err)
		expect(c.want)
	}
	must.OK(t, os.RemoveAll(records))
	expect("cannot ask the witness")
	must.OK(t, os.Mkdir(records, 0o700))
	expect("not the record directory that this host has used")
}
