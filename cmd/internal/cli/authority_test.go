package cli

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestOneAuthorityWarned: config check accepts a file whose clients of the API can write to etcd,
// and says so. cert client makes no certificate of that authority.
func TestOneAuthorityWarned(t *testing.T) {
	dir := t.TempDir()
	for witness, warned := range map[string]bool{"": true, ", ca: etcd.pem": false} {
		path := filepath.Join(dir, "colod.yaml")
		text := `node: a
listen: 198.51.100.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
api: {listen: "198.51.100.1:7443"}
arbiter: {etcd: {endpoints: ["https://198.51.100.11:2379"]` + witness + `}}
spare: {bridge: br0}
pairs: []
`
		must.OK(t, os.WriteFile(path, []byte(text), 0o600))
		if err := refuseWitnessAuthority(filepath.Join(dir, "ca.pem"), path); (err != nil) != warned {
			t.Errorf("arbiter%s: a client's certificate of ca.pem: %v", witness, err)
		}
		var out, errs bytes.Buffer
		if code := execute(t.Context(), "", []string{"config", "check", path}, &out, &errs); code != 0 {
			t.Errorf("exit status %d: %s", code, errs.String())
		}
		if got := strings.Contains(errs.String(), "can write to etcd"); got != warned {
			t.Errorf("arbiter%s: warned %v: %s", witness, got, errs.String())
		}
		out.Reset()
		execute(t.Context(), "", []string{"config", "check", path, "--json"}, &out, &errs)
		if got := strings.Contains(out.String(), `"warnings"`); got != warned || !strings.Contains(out.String(), `"ok": true`) {
			t.Errorf("arbiter%s: %s", witness, out.String())
		}
	}
}
