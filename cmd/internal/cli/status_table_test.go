package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/cli/clitest"
	"colod/coordinator/api"
	"colod/internal/fallback"
	"colod/internal/test/must"
	"colod/internal/util/termsafe"
)

// TestHealthyStatusIsOnlyTables: nothing but the two tables, however much the VMs have counted.
func TestHealthyStatusIsOnlyTables(t *testing.T) {
	var b strings.Builder
	printStatus(&b, clitest.NewSite(clitest.NewStatus("db1", "web1")))
	if lines := strings.Count(b.String(), "\n"); lines != 8 {
		t.Errorf("%d lines:\n%s", lines, &b)
	}
}

// TestFailedPartsWithoutVMs: a new or spare host shows what is wrong with it.
func TestFailedPartsWithoutVMs(t *testing.T) {
	st := clitest.NewStatus()
	st.Supervision = []api.SupervisedPart{{Part: "certificate", State: "failed", Reason: "the key is unreadable"}, {Part: "listen", State: "ok", Reason: "fine"}}
	socket := serveAnswer(t, clitest.NewSite(st))
	for _, line := range []string{"status", "top --once"} {
		_, out, _ := runLine(t, socket, line)
		if !strings.Contains(out, "no VMs") || !strings.Contains(out, "certificate on a does not work: the key is unreadable") || strings.Contains(out, "fine") {
			t.Errorf("%s:\n%s", line, out)
		}
	}
}

// TestStatusNamesTheLostHost: the cause is that no other host answers, unless one does. VMs with
// the same trouble share their lines.
func TestStatusNamesTheLostHost(t *testing.T) {
	for want, peers := range map[string][]api.Peer{
		"host b does not answer":                             {{Node: "b"}},
		"host b does not answer, and host c does not answer": {{Node: "b"}, {Node: "c"}},
		"the daemon's reason":                                {{Node: "b"}, {Node: "c", Up: true}},
	} {
		st := clitest.NewStatus("db1", "web1")
		st.Supervision = []api.SupervisedPart{{Part: "node/b", State: "failed", Reason: "its certificate is of another authority"}}
		for i := range st.Pairs {
			p := &st.Pairs[i]
			p.State, p.Reason, p.Peers = "solo", "not protected: the daemon's reason", peers
		}
		var b strings.Builder
		printStatus(&b, clitest.NewSite(st))
		for _, want := range []string{
			"\ndb1, web1: It runs only on host a, so the next failure interrupts the service: " + want + ".\n",
			"a reboot of host a shuts the VM down", "\nhost b: Host a cannot reach host b: its certificate is of another authority.\n",
		} {
			if !strings.Contains(b.String(), want) {
				t.Errorf("want %q in\n%s", want, &b)
			}
		}
	}
}

// TestResizeNamesNoDisk: the hint about --disk follows from the refusal's code and the VM's disks,
// whatever the daemon's words are.
func TestResizeNamesNoDisk(t *testing.T) {
	site := clitest.NewSite(clitest.NewStatus("web1"))
	site.Guests[0].Machine = &api.GuestMachine{Disks: make([]api.MachineDisk, 2)}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /v1/overview", func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(site) })
	mux.HandleFunc("POST /v1/site", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusBadRequest)
		_ = json.NewEncoder(w).Encode(api.Error{Error: "any words", Code: api.CodeWrongChange})
	})
	socket := serveSocket(t, mux)
	for flags, want := range map[string]string{"": "has several disks", "--disk 2": "has no such disk", "--disk 1": "any words"} {
		if code, _, said := runLine(t, socket, "disk resize web1 4G "+flags); code != exitUsage || !strings.Contains(said, want) {
			t.Errorf("%q: exit status %d, %s", flags, code, said)
		}
	}
}

// TestStatusBeforeSetup: the hint is only for a host without a configuration, and keeps the exit
// status.
func TestStatusBeforeSetup(t *testing.T) {
	file, cause := filepath.Join(t.TempDir(), "colod.yaml"), fmt.Errorf("%w: refused", api.ErrUnreachable)
	var said strings.Builder
	c := &cli{err: &said}
	if code := c.report(explainNoSetup(cause, defaultSocket, file)); code != exitUnreachable || !strings.HasSuffix(said.String(), "run colod setup\n") {
		t.Errorf("exit status %d: %s", code, &said)
	}
	if err := explainNoSetup(cause, "/run/other.sock", file); !errors.Is(err, cause) {
		t.Errorf("with another socket: %v", err)
	}
	must.OK(t, os.WriteFile(file, nil, 0o600))
	if err := explainNoSetup(cause, defaultSocket, file); !errors.Is(err, cause) {
		t.Errorf("with a configuration: %v", err)
	}
}

func TestFallbacksAreShown(t *testing.T) {
	st := clitest.NewStatus("g")
	st.Fallbacks = []fallback.Fallback{{Name: "slow-host", Effect: "it is slow", Cause: "it is old", Fix: "Replace it"}}
	st.Pairs[0].Fallbacks = []fallback.Fallback{{Name: "no-kvm", Node: "b", Effect: "it runs without KVM", Cause: "there is none", Fix: "Get one"}}
	var b strings.Builder
	printStatus(&b, clitest.NewSite(st))
	for _, want := range []string{
		"\nhost a: On host a, it is slow: it is old (fallback slow-host).\n  What to do: Replace it.\n",
		"\ng: On host b, it runs without KVM: there is none (fallback no-kvm).\n  What to do: Get one.\n",
	} {
		if !strings.Contains(b.String(), want) {
			t.Errorf("want %q in\n%s", want, &b)
		}
	}
}

func TestHostileStringsOnTheTerminal(t *testing.T) {
	const bad = clitest.HostileText
	st := clitest.NewHostileStatus()
	st.Pairs[0].Pending, st.Pairs[0].Cards = []string{bad}, []api.CardStatus{{Bridge: bad}}
	site := clitest.NewSite(st)
	var table, sheet strings.Builder
	printStatus(&table, site)
	printVM(&sheet, &shownVM{OverviewGuest: site.Guests[0], Settings: map[string]string{bad: bad}, Snapshots: []api.Snapshot{{Name: bad}}})
	event := eventLine(api.Event{Pair: bad, From: bad, State: bad, Role: bad, Reason: bad})
	for name, text := range map[string]string{"status": table.String(), "show": sheet.String(), "events": event} {
		for line := range strings.Lines(text) {
			if line = strings.TrimSuffix(line, "\n"); termsafe.Line(line) != line {
				t.Errorf("%s writes %q", name, line)
			}
		}
	}
}

// TestCopyIsShown: how far the first copy is stands in the table, not only in JSON.
func TestCopyIsShown(t *testing.T) {
	st := clitest.NewStatus("g")
	st.Pairs[0].Disks = &api.DiskStatus{Copying: &api.DiskCopy{Disk: 1, Done: 5 << 30, Total: 20 << 30}}
	var b strings.Builder
	printStatus(&b, clitest.NewSite(st))
	if !strings.Contains(b.String(), "copying disk 1 to the other host: 25 % of 20 GiB\n") {
		t.Error(b.String())
	}
	b.Reset()
	st.Pairs[0].Disks.Copying.Comparing = true
	printStatus(&b, clitest.NewSite(st))
	if !strings.Contains(b.String(), "comparing disk 1 with the other host's: 25 % of 20 GiB\n") {
		t.Error(b.String())
	}
}

// TestMemoryCopyIsShown: how far the copy of the memory is, and what it costs the VM.
func TestMemoryCopyIsShown(t *testing.T) {
	st := clitest.NewStatus("g")
	c := &api.MemoryCopy{Done: 4 << 30, Total: 16 << 30, Rate: 100 << 20, Left: 31}
	st.Pairs[0].Memory = &api.MemoryStatus{Copying: c}
	for _, want := range []string{
		"copying the memory to the other host: 25 % of 16 GiB, 100 MiB/s, 31s left\n",
		"copying the memory to the other host: 25 % of 16 GiB, 100 MiB/s; the VM changes 200 MiB/s and runs 30 % slower until the copy ends\n",
	} {
		var b strings.Builder
		printStatus(&b, clitest.NewSite(st))
		if !strings.Contains(b.String(), want) {
			t.Errorf("%s does not say %s", b.String(), want)
		}
		c.Left, c.Changes, c.Slowed = 0, 200<<20, 30
	}
}

// TestMissedBoundIsShown: the status and the summary say by how much, and what would help.
func TestMissedBoundIsShown(t *testing.T) {
	st := clitest.NewStatus("g")
	c := &st.Pairs[0].Checkpoints
	c.MaxPauseMS, c.SlowedPercent = 100, 12
	var b strings.Builder
	if printStatus(&b, clitest.NewSite(st)); !strings.Contains(b.String(), "slowed by 12 %") || strings.Contains(b.String(), "longer than") {
		t.Errorf("within the bound:\n%s", &b)
	}
	c.Recent, c.Missed, c.MissedLongestMS, c.MissedAdvice = 18, 17, 794.2, "Do this"
	if printStatus(&b, clitest.NewSite(st)); !strings.Contains(b.String(), "17 of the last 18 pauses took longer than checkpoint.max_pause (100 ms), up to 795 ms.\n  What to do: Do this\n") {
		t.Errorf("beyond it:\n%s", &b)
	}
	b.Reset()
	now := time.Now()
	records := []api.CheckpointRecord{{Time: now.Add(-time.Minute), StopMS: 90}, {Time: now, RequestMS: 5, StopMS: 790, Bytes: 90 << 20, Relaxed: true}}
	costOf(records, nil, &st.Pairs[0], time.Time{}, now).write(&b)
	if !strings.Contains(b.String(), "1 took longer than checkpoint.max_pause (100 ms), up to 795 ms") || !strings.Contains(b.String(), "max_slowdown_percent") {
		t.Errorf("summary:\n%s", &b)
	}
}
