package qmp

import (
	"encoding/json"
	"testing"

	"colod/internal/test/must"
)

// TestStoredNamesOfAForeignQEMU: a host stores these descriptions of a QEMU that another program
// has started, and needs them to recognize that QEMU after a restart of colod.
func TestStoredNamesOfAForeignQEMU(t *testing.T) {
	for stored, into := range map[string]any{
		`{"Name":"web","Monitor":"/m","OOB":"/o","Log":"/l","Tap":"t0","MoreTaps":["t1"]}`:                       new(Foreign),
		`{"Name":"web","Monitor":"/m","OOB":"","Log":"","Tap":"t0"}`:                                             new(Foreign),
		`{"PID":7,"Start":9,"Boot":"b","Args":["qemu"],"Env":["A=1"],"Taps":["t0"],"VHost":true,"Deny":["end"]}`: new(Process),
	} {
		must.OK(t, json.Unmarshal([]byte(stored), into))
		again, err := json.Marshal(into)
		if must.OK(t, err); string(again) != stored {
			t.Errorf("%s is stored again as %s", stored, again)
		}
	}
}
