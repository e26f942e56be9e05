package services

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/coordinator/api"
	"colod/deploy/lab"
)

// Captures measures nothing. It runs Debian's servers under load, and saves colod's reports of
// divergences with packet captures of both copies. With these, one can check the causes that the
// reports name. A report gives only the connection, the place and the time. Its true cause comes
// from the captures:
//
//   - Different bytes: the field that differs in both copies' decoded messages. TLS is decrypted
//     with the clients' keys. SSLKEYLOGFILE names a file within the clients' root directory, and
//     pgbench needs a preloaded library to write it.
//   - WireGuard is not decrypted, but its cipher leaves a difference in its place. The cause
//     "encrypted" counts as right if that place is encrypted.
//   - Order: since the last checkpoint, the secondary has answered a client that the primary
//     answered later or not at all. The VM's scheduler causes that as well as a lock.
//   - Lag: the secondary sends the same bytes in the same order, but later.
//   - Undecided, which counts as not right: for example, the secondary has the request, and sends
//     nothing before the checkpoint.
//
// The loads have no NFS 4, TLS 1.2, or signed or encrypted SMB.
var Captures = rig.Benchmark{
	Name: "captures", What: "reports of Debian's servers, a random draw of them, and captures of both guests",
	Run: func(ctx context.Context, o rig.Options) ([]*report.Result, error) {
		return nil, rig.Run(ctx, "captures", o.Log, func(t *rig.TB) { captureLoads(t, o) })
	},
}

const (
	drawSize = 100
	drawSeed = 51
)

// period is the time in which the clients of a service ran.
type period struct {
	service  string
	from, to time.Time
}

func captureLoads(t *rig.TB, o rig.Options) {
	t.Must(vmlab.Sweep(t.Context(), o.Log))
	dir, err := os.MkdirTemp("", "colod-captures-")
	t.Must(err)
	t.Logf("the files go to %s", dir)
	g := bootVM(t, lab.Options{Program: vmlab.Program(t)}, makeDisk(t), lockstep)
	primary := g.awaitProtected(t, 0).Speaker
	for _, host := range []string{lab.HostA, lab.HostB} {
		file := filepath.Join(dir, "secondary.pcap")
		if host == primary {
			file = filepath.Join(dir, "primary.pcap")
		}
		t.Start(g.Command(t.Context(), host, "tcpdump", "-i", "vm0", "-p", "-U", "-B", "32768", "-Z", "root", "-w", file))
	}
	time.Sleep(time.Second) // until tcpdump listens

	var periods []period
	for range o.RoundsOr(1, 1) {
		for _, l := range loads {
			began := time.Now()
			seen, err := g.runClients(t, l.name, l.clients, o.EachOr(10*time.Second, 2*time.Second))
			if err != nil {
				t.Errorf("%v", err) // the other loads still give reports
			}
			service, _, _ := strings.Cut(l.name, "-")
			periods = append(periods, period{service, began, time.Now()})
			t.Logf("%s: %d operations, %d failed", l.name, len(seen.waits), len(seen.bad))
		}
	}
	time.Sleep(2 * time.Second) // until the last reports are written, and tcpdump has read its buffer

	g.saveCheckpoints(t, filepath.Join(dir, "checkpoints.json"))
	file := filepath.Join(dir, "reports.json")
	t.Must(g.Operate(t.Context(), primary, "report", "export", "--format", "json", "-o", file))
	reports, err := os.ReadFile(file)
	t.Must(err)
	drawn, err := drawReports(string(reports), periods, drawSize)
	t.Must(err)
	t.Must(os.WriteFile(filepath.Join(dir, "draw.txt"), []byte(strings.Join(drawn, "\n")+"\n"), 0o600))
}

// saveCheckpoints writes one checkpoint per line. Not all have a report, and each one discards what
// the secondary had done.
func (g *vm) saveCheckpoints(t *rig.TB, file string) {
	st := g.awaitProtected(t, 0)
	var lines bytes.Buffer
	write := func(r api.CheckpointRecord) error { return json.NewEncoder(&lines).Encode(r) }
	t.Must(api.NewClient(g.Socket(st.Speaker)).Checkpoints(t.Context(), st.Pair, "", write))
	t.Must(os.WriteFile(file, lines.Bytes(), 0o600))
}

// drawReports draws up to n of the exported reports, and returns service and number of each. The
// services take turns, because otherwise the two or three with the most reports would fill the
// draw.
func drawReports(reports string, periods []period, n int) (drawn []string, err error) {
	numbers := map[string][]uint64{} // by service
	for line := range strings.Lines(reports) {
		var r struct {
			Number uint64
			Time   time.Time
		}
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			return nil, fmt.Errorf("read a report: %w", err)
		}
		if i := slices.IndexFunc(periods, func(p period) bool { return r.Time.After(p.from) && r.Time.Before(p.to) }); i >= 0 {
			numbers[periods[i].service] = append(numbers[periods[i].service], r.Number)
		}
	}
	random := rand.New(rand.NewPCG(drawSeed, 0))
	for len(numbers) > 0 {
		for _, service := range slices.Sorted(maps.Keys(numbers)) {
			left := numbers[service]
			i := random.IntN(len(left))
			drawn = append(drawn, fmt.Sprint(service, " ", left[i]))
			if numbers[service] = slices.Delete(left, i, i+1); len(left) == 1 {
				delete(numbers, service)
			}
		}
	}
	return drawn[:min(n, len(drawn))], nil
}
