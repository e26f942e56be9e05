package configfile

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
)

// TestConfigChangesAtOnce: no change of the file is lost to another one that runs at the same time.
func TestConfigChangesAtOnce(t *testing.T) {
	const head = `node: a
listen: 198.51.100.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
heartbeat: {interval: 50ms, timeout: 250ms}
arbiter: {etcd: {endpoints: ["https://198.51.100.11:2379"]}}
`
	file := filepath.Join(t.TempDir(), "colod.yaml")
	entry := func(n int) string {
		return fmt.Sprintf(`  - name: guest%d
    nodes: [{name: a, address: "198.51.100.1:7420"}, {name: b, address: "198.51.100.2:7420"}]
    network: {bridge: br0, tap: vm%[1]d, mac: "52:54:00:12:34:%02[1]d"}
    vm: {memory: 256M, accel: tcg}
`, n)
	}
	const changes = 4
	text := head + "pairs:\n"
	for n := range changes + 1 {
		text += entry(n)
	}
	must.OK(t, os.WriteFile(file, []byte(text), 0o600))
	var wg sync.WaitGroup
	for n := range changes {
		wg.Go(func() {
			if _, err := AddVM(t.Context(), file, entry(10+n), "", false); err != nil {
				t.Error(err)
			}
		})
		wg.Go(func() {
			if _, err := RemoveVM(file, fmt.Sprint("guest", n+1)); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	cfg, err := config.Load(file)
	must.OK(t, err)
	names := map[string]bool{}
	for _, p := range cfg.Pairs {
		names[p.Name] = true
	}
	if got, want := fmt.Sprint(names), "map[guest0:true guest10:true guest11:true guest12:true guest13:true]"; got != want {
		t.Errorf("the file has %s, want %s", got, want)
	}
}
