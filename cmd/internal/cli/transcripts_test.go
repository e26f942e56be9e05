package cli

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/transcript"
)

// TestTranscripts runs the transcripts of all pages that need no virtual machine; those
// that need a lab are run by the end-to-end tests.
func TestTranscripts(t *testing.T) {
	pages, err := transcript.Pages("../../../docs")
	must.OK(t, err)
	others, err := transcript.Pages("testdata/transcripts.md")
	must.OK(t, err)
	pages = append(pages, others...)
	dir := t.TempDir()
	for name, text := range map[string]string{"right.yaml": rightConfig, "wrong.yaml": wrongConfig} {
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	// Reports as the daemon keeps them.
	must.OK(t, os.Symlink(filepath.Dir(madeReports(t)), filepath.Join(dir, "reports")))
	for _, name := range []string{"web1.pcap", "web2.pcap"} {
		data, err := os.ReadFile(filepath.Join("testdata", "captures", name))
		if err == nil {
			err = os.WriteFile(filepath.Join(dir, name), data, 0o644)
		}
		must.OK(t, err)
	}
	run := func(command string) (string, int, error) {
		cmd := exec.Command("sh", "-c", command)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "COLOD_SOCKET="+filepath.Join(dir, "api.sock"))
		out, err := cmd.CombinedOutput()
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			return string(out), exit.ExitCode(), nil
		}
		return string(out), 0, err
	}
	n := 0
	for _, p := range pages {
		for _, b := range p.Blocks {
			switch b.Needs {
			case "":
				n++
				if err := transcript.Check(b, run); err != nil {
					t.Errorf("%s: %v", p.Path, err)
				}
			case "lab":
			default:
				t.Errorf("%s, line %d: nothing runs transcripts that need %q", p.Path, b.Line, b.Needs)
			}
		}
	}
	if n < 3 {
		t.Errorf("%d transcripts", n)
	}
}

const rightConfig = `node: a
listen: 198.51.100.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
heartbeat: {interval: 50ms, timeout: 250ms}
arbiter: {etcd: {endpoints: ["https://198.51.100.11:2379"]}}
pairs:
  - name: guest1
    nodes:
      - {name: a, address: "198.51.100.1:7420"}
      - {name: b, address: "198.51.100.2:7420"}
    network: {bridge: br0, tap: vm0, mac: "52:54:00:12:34:56"}
    vm: {memory: 256M}
`

const wrongConfig = `node: a
listen: 198.51.100.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
hartbeat: {interval: 50ms, timeout: 250ms}
arbiter: {etcd: {endpoints: ["https://198.51.100.11:2379"]}}
pairs:
  - name: guest1
    nodes:
      - {name: a, address: "198.51.100.1:7420"}
      - {name: b, address: "198.51.100.2:7420"}
    network: {bridge: br0, tap: vm0, mac: "52:54:00:12:34:56"}
    vm: {memory: lots}
`
