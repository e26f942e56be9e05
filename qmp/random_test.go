package qmp

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

func TestHasRDRAND(t *testing.T) {
	for cpu, want := range map[string]bool{
		"qemu64": false, "Westmere-IBRS,+aes": false, "host": true, "max": true, "EPYC-Rome": true, "host" + NoRDRAND: false,
		"Haswell,rdrand=off": false, "Westmere,+rdrand": true, "Westmere,rdrand": true, "Westmere,rdrand=on": true,
		"host,-rdrand,+rdrand": false, "host,+rdrand,rdrand=off": true, "host,-rdseed": true,
	} {
		if HasRDRAND(cpu) != want {
			t.Errorf("%s: want %t", cpu, want)
		}
	}
}

// askQEMU gives commands to a QEMU without a machine, and returns their results.
func askQEMU(t *testing.T, commands ...string) (results []json.RawMessage) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "qemu-system-x86_64", "-machine", "none", "-nodefaults", "-display", "none", "-qmp", "stdio")
	cmd.Stdin = strings.NewReader(`{"execute": "qmp_capabilities"}` + strings.Join(commands, "") + `{"execute": "quit"}`)
	// QEMU writes without blocking (chardev/char-fd.c). When it quits, it drops the replies that a
	// full pipe has not taken. A file takes them all.
	replies, err := os.Create(filepath.Join(t.TempDir(), "replies"))
	must.OK(t, err)
	defer replies.Close()
	cmd.Stdout = replies
	must.OK(t, cmd.Run())
	out, err := os.ReadFile(replies.Name())
	must.OK(t, err)
	for line := range bytes.Lines(out) {
		var reply struct{ Return json.RawMessage }
		if must.OK(t, json.Unmarshal(line, &reply)); reply.Return != nil {
			results = append(results, reply.Return)
		}
	}
	if len(results) <= len(commands) {
		t.Fatalf("QEMU has answered %d of %d commands:\n%s", len(results)-1, len(commands), out)
	}
	return results[1 : 1+len(commands)]
}

// TestRealModelsWithRDRAND compares our list with every model of the installed QEMU.
func TestRealModelsWithRDRAND(t *testing.T) {
	need.QEMU(t)
	var models []struct{ Name string }
	must.OK(t, json.Unmarshal(askQEMU(t, `{"execute": "query-cpu-definitions"}`)[0], &models))
	var names, commands []string
	for _, m := range models {
		if m.Name != "host" { // needs KVM
			names = append(names, m.Name)
			commands = append(commands, fmt.Sprintf(`{"execute": "query-cpu-model-expansion", "arguments": {"type": "static", "model": {"name": %q}}}`, m.Name))
		}
	}
	if len(names) < 50 {
		t.Fatalf("only %d models", len(names))
	}
	for i, result := range askQEMU(t, commands...) {
		var expanded struct {
			Model struct{ Props struct{ RDRAND bool } }
		}
		must.OK(t, json.Unmarshal(result, &expanded))
		if want := expanded.Model.Props.RDRAND; HasRDRAND(names[i]) != want {
			t.Errorf("%s: QEMU says %t", names[i], want)
		}
	}
}
