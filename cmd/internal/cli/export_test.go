package cli

import (
	"bytes"
	"fmt"
	"os"
	"strings"
	"testing"

	"colod/coordinator/arbiter"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestExportAsksWitness has host a, which was off while the VM continued on host b.
func TestExportAsksWitness(t *testing.T) {
	need.QEMU(t)
	dir := t.TempDir()
	must.OK(t, os.WriteFile(dir+"/disk.raw", make([]byte, 1<<20), 0o600))
	text := strings.Replace(rightConfig, `{etcd: {endpoints: ["https://198.51.100.11:2379"]}}`, "{file: {shared: true, path: "+dir+"/records}}", 1)
	must.OK(t, os.WriteFile(dir+"/colod.yaml", fmt.Appendf(nil, "%s    disks: [{path: %s/disk.raw, format: raw, size: 1M}]\nstate_dir: %[2]s\n", text, dir), 0o600))
	witness, err := arbiter.OpenFile(dir + "/records")
	must.OK(t, err)
	must.OK(t, witness.Keep(arbiter.Kept(dir+"/arbiter.id")))
	var last arbiter.Record
	for _, c := range []struct {
		ranOn, flag, says string
		exit              int
	}{
		{"b", "--yes", "names host b", exitFailed},
		{"b", "--force", "names host b", exitOK},
		{"a", "--yes", "colod delete", exitOK},
	} {
		last, err = witness.Swap(t.Context(), last, arbiter.Record{Pair: "guest1", Generation: last.Generation + 1, Speaker: c.ranOn, Ended: true})
		must.OK(t, err)
		var said bytes.Buffer
		to := t.TempDir()
		exit := execute(t.Context(), "", []string{"export", "guest1", c.flag, "--config", dir + "/colod.yaml", "--to", to}, &said, &said)
		written, _ := os.ReadDir(to)
		advisesDelete := strings.Contains(said.String(), "colod delete")
		if exit != c.exit || !strings.Contains(said.String(), c.says) || (len(written) > 0) != (exit == exitOK) || advisesDelete != (c.ranOn == "a") {
			t.Errorf("%v: exit status %d, wrote %v, said %s", c, exit, written, &said)
		}
	}
}
