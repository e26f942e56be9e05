package coordinator

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/timeline"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/pair"
	"colod/coordinator/site/hostapi"
	"colod/coordinator/witness"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/util/sparse"
)

// gatedWitness is a host's way to the witness. It can hold a restart before one of its swaps.
type gatedWitness struct {
	*witness.File
	away     *atomic.Bool // for all hosts
	refuses  atomic.Pointer[func(prev, next witness.Record) bool]
	refused  atomic.Bool
	swallows atomic.Bool  // a refused swap is carried out, and no answer arrives from then on
	missed   atomic.Int32 // reads while the witness was away
}

var errGated = errors.New("no route to the witness")

func (g *gatedWitness) Get(ctx context.Context, name string) (witness.Record, error) {
	if g.away.Load() || g.swallows.Load() && g.refused.Load() {
		g.missed.Add(1)
		return witness.Record{}, errGated
	}
	return g.File.Get(ctx, name)
}

func (g *gatedWitness) Swap(ctx context.Context, prev, next witness.Record) (witness.Record, error) {
	if refuses := g.refuses.Load(); g.away.Load() || refuses != nil && (*refuses)(prev, next) {
		if g.swallows.Load() && !g.away.Load() {
			_, _ = g.File.Swap(ctx, prev, next)
		}
		g.refused.Store(true)
		return witness.Record{}, errGated
	}
	return g.File.Swap(ctx, prev, next)
}

// restarting is a VM on host a, whose restart a test interrupts.
type restarting struct {
	*testPair
	gates map[string]*gatedWitness
	away  atomic.Bool
	first *platformtest.QEMU
	done  chan error // the outcome of the command

	starter string // the host that is to start the VM again
}

const imageSize = 1 << 20

// The kinds of VMs. A fake QEMU with a disk can be neither copied nor adopted.
const (
	protectedVM   = ""
	unprotectedVM = "    auto_protect: false\n"
	diskVM        = unprotectedVM + "    disks: [{path: \"{dir}/g.raw\", format: raw, size: 1M}]\n"
)

func newRestarting(t *testing.T, kind string) *restarting {
	t.Helper()
	r := &restarting{testPair: newTestPair(t), gates: map[string]*gatedWitness{}, done: make(chan error, 1), starter: "a"}
	r.bare, r.EntryYAML = true, kind
	if kind == diskVM {
		must.OK(t, os.WriteFile(r.image(), bytes.Repeat([]byte("n"), imageSize), 0o600))
	}
	for _, host := range []string{"a", "b"} {
		file, err := witness.OpenFile(filepath.Join(r.Dir, "arbiter"))
		must.OK(t, err)
		r.gates[host] = &gatedWitness{File: file, away: &r.away}
		r.boot(host)
	}
	if kind != protectedVM {
		r.awaitState("a", "solo", "speaker")
		r.await("b", "the connection", func(s api.PairStatus) bool { return s.Peer.Up && s.Speaker == "a" })
	} else {
		r.protected("a", "b")
	}
	r.first = r.QEMU("a")
	return r
}

func (r *restarting) image() string { return filepath.Join(r.Dir, "a", "g.raw") }

func (r *restarting) readDisk() string {
	content, err := os.ReadFile(r.image())
	must.OK(r.T, err)
	return string(content[:1])
}

func (r *restarting) boot(host string) {
	r.witness = r.gates[host]
	r.start(host)
}

func (r *restarting) kill(host string) {
	r.hosts[host].crashed.Store(true)
	r.hosts[host].stop(r.T)
}

func (r *restarting) restart(host string, req api.OpRequest) {
	client := r.hosts[host].client
	go func() {
		_, err := client.Do(r.T.Context(), "g", "restart", req)
		r.done <- err
	}()
}

func (r *restarting) reboot() { r.restart("a", api.OpRequest{Orderly: true, Grace: "1m"}) }

func (r *restarting) setAndRestart() {
	r.mustSet("a", "g", "memory", "128M")
	r.restart("a", api.OpRequest{Grace: "1m"})
}

// restore gives the VM a disk full of "o", by the way of a rollback.
func (r *restarting) restore() {
	need.Programs(r.T, "qemu-img")
	r.mustSet("a", "g", "vm.grace", "1m")
	client, backup := r.hosts["a"].client, filepath.Join(r.T.TempDir(), "backup")
	must.OK(r.T, os.WriteFile(backup, bytes.Repeat([]byte("o"), imageSize), 0o600))
	req := api.RestoreRequest{Time: time.Now(), Disks: []api.RestoreDisk{{Size: imageSize, Bytes: imageSize}}}
	go func() {
		_, err := client.Restore(r.T.Context(), "g", req, func(w io.Writer) error {
			f, err := os.Open(backup)
			if err != nil {
				return err
			}
			defer f.Close()
			return sparse.Send(w, f, nil)
		}, func(api.SnapshotProgress) {})
		r.done <- err
	}()
}

// The steps after which a restart is held.
const (
	pressed  = "pressed"  // the VM has not reacted to its power button yet
	ended    = "ended"    // it is off, and that is not recorded
	recorded = "recorded" // the start is not recorded
	won      = "won"      // it is, but the host does not know that
	claimed  = "claimed"  // QEMU is not launched
)

// holdAfter runs a command, and returns when it has come as far as step.
func (r *restarting) holdAfter(step string, command func()) {
	r.T.Helper()
	gate := r.gates["a"]
	if step == recorded || step == won {
		gate = r.gates[r.starter]
	}
	reached := gate.refused.Load
	switch step {
	case pressed:
		r.first.Lock()
		reached = func() bool { return r.first.Presses() > 0 }
	case ended:
		gate.refuses.Store(new(func(_, next witness.Record) bool { return next.Ended }))
	case recorded, won:
		gate.swallows.Store(step == won)
		gate.refuses.Store(new(func(prev, next witness.Record) bool { return prev.Ended && !next.Ended }))
	case claimed:
		r.hosts[r.starter].plat.FailLaunches(errors.New("not yet"))
		reached = func() bool { return strings.Contains(r.hosts[r.starter].log.String(), "not yet") }
	}
	command()
	must.Come(r.T, "the step "+step, func() bool { return reached() || len(r.done) > 0 && step != claimed })
	if !reached() {
		r.T.Fatalf("the command has ended before the step %s: %v\n%s", step, <-r.done, r.hosts["a"].log)
	}
}

// release lets the restart go on.
func (r *restarting) release() {
	r.gates["a"].refuses.Store(nil)
	r.hosts["a"].plat.FailLaunches(nil)
	if r.first.Lives() {
		r.first.PowerOff()
	}
}

// awaitNewVM waits until one of the hosts serves a VM that has booted since first, and that is as
// wanted.
func (r *restarting) awaitNewVM(hosts string, copied *platformtest.QEMU, wanted func(api.PairStatus) bool) {
	r.T.Helper()
	var last []string
	for began := time.Now(); time.Since(began) < patience; time.Sleep(50 * time.Millisecond) {
		last = nil
		for host := range strings.SplitSeq(hosts, "") {
			st, ok := r.hosts[host].daemon.VMStatus("g")
			qemu := r.QEMU(host)
			if ok && st.Role == "speaker" && (st.State == "solo" || st.Protected()) && qemu != r.first && qemu != copied && qemu.Lives() && wanted(st) {
				return
			}
			last = append(last, fmt.Sprintf("%s: %s: %s\n%s", host, st.State, st.Reason, r.hosts[host].log))
		}
	}
	r.T.Fatalf("the VM does not run as it should:\n%s", strings.Join(last, "\n"))
}

func anyhow(api.PairStatus) bool { return true }

// TestInterruptedRestart ends colod, its host and the witness after each step of each operation.
func TestInterruptedRestart(t *testing.T) {
	t.Parallel()
	for _, op := range []struct {
		name, kind string
		command    func(*restarting)
		isDone     func(*restarting, api.PairStatus) bool
	}{
		{"reboot", protectedVM, (*restarting).reboot, func(*restarting, api.PairStatus) bool { return true }},
		{"set", protectedVM, (*restarting).setAndRestart, func(_ *restarting, st api.PairStatus) bool { return st.VM.Memory == 128<<20 || st.Undone != "" }},
		{"restore", diskVM, (*restarting).restore, func(r *restarting, _ api.PairStatus) bool {
			_, err := os.Stat(r.image() + ".rollback")
			return r.readDisk() == "o" && err != nil
		}},
	} {
		for _, step := range []string{pressed, ended, recorded, claimed} {
			for _, fault := range []string{"stop", "kill", "power", "loss", "witness"} {
				// Without its host, only a secondary or a recorded end lets another one start the
				// VM at once.
				if fault == "loss" && (op.name == "restore" || step == ended || step == claimed) {
					continue
				}
				if op.kind == diskVM && step == pressed && (fault == "stop" || fault == "kill") {
					continue // see diskVM
				}
				need.RunCase(t, op.name+"/"+step+"/"+fault, func(t *testing.T) {
					t.Parallel()
					r := newRestarting(t, op.kind)
					copied, hosts := r.QEMU("b"), "ab"
					r.holdAfter(step, func() { op.command(r) })
					switch fault {
					case "stop":
						r.hosts["a"].stop(t)
					case "kill":
						r.kill("a")
					case "power", "loss":
						r.crash("a")
					case "witness":
						r.gates["a"].refused.Store(false)
						r.away.Store(true)
						r.release()
						must.Come(t, "the loss of the witness", func() bool {
							return step == claimed || r.gates["a"].refused.Load() || strings.Contains(r.hosts["a"].log.String(), errGated.Error())
						})
						r.away.Store(false)
					}
					switch fault {
					case "loss":
						hosts = "b"
					case "stop", "kill", "power":
						r.gates["a"].refuses.Store(nil)
						r.boot("a")
						presses := r.first.Presses()
						must.Come(t, "the next press", func() bool { return !r.first.Lives() || r.first.Presses() > presses })
						r.release()
					}
					r.awaitNewVM(hosts, copied, func(st api.PairStatus) bool { return op.isDone(r, st) })
				})
			}
		}
	}
}

// TestSlowReboot: the VM shuts down after the command has given up.
func TestSlowReboot(t *testing.T) {
	t.Parallel()
	r := newRestarting(t, protectedVM)
	copied := r.QEMU("b")
	r.first.Lock()
	r.restart("b", api.OpRequest{Orderly: true, Grace: "20ms"})
	if err := <-r.done; err == nil || !strings.Contains(err.Error(), "has not shut down within 20ms") || !r.first.Lives() {
		t.Fatalf("reboot: %v", err)
	}
	r.protected("a", "b")
	r.release()
	r.awaitNewVM("a", copied, anyhow)
}

// TestDefaultsSpareASlowVM: no request without a grace kills the VM. A restart is completed when the
// VM has shut down at last.
func TestDefaultsSpareASlowVM(t *testing.T) {
	t.Parallel()
	r := newRestarting(t, protectedVM)
	copied := r.QEMU("b")
	r.mustSet("a", "g", "vm.grace", "1s")
	r.first.Lock()
	for _, op := range []pair.Op{pair.OpStop, pair.OpDelete, "restart"} {
		_, err := r.hosts["b"].client.Do(t.Context(), "g", op, api.OpRequest{})
		if err == nil || !strings.Contains(err.Error(), "has not shut down within 1s") || !strings.Contains(err.Error(), "--now") || !r.first.Lives() {
			t.Fatalf("%s: the VM lives: %t; %v", op, r.first.Lives(), err)
		}
		r.protected("a", "b")
	}
	r.release()
	r.awaitNewVM("a", copied, anyhow)
}

// TestDrainDuringReboot: the VM starts on the other host, or else on the drained one.
func TestDrainDuringReboot(t *testing.T) {
	t.Parallel()
	for host, kind := range map[string]string{"b": protectedVM, "a": diskVM} {
		t.Run(host, func(t *testing.T) {
			t.Parallel()
			r := newRestarting(t, kind)
			copied := r.QEMU("b")
			r.holdAfter(pressed, r.reboot)
			answer, err := r.hosts["a"].client.Open(t.Context(), http.MethodPost, hostapi.DrainRoute, hostapi.DrainState{Drained: true})
			must.OK(t, err)
			answer.Body.Close()
			r.release()
			must.OK(t, <-r.done)
			r.awaitNewVM(host, copied, anyhow)
		})
	}
}

// TestMoveDuringReboot: the host that gets the VM completes the reboot.
func TestMoveDuringReboot(t *testing.T) {
	t.Parallel()
	r := newRestarting(t, protectedVM)
	copied := r.QEMU("b")
	copied.Lock()
	r.holdAfter(pressed, r.reboot)
	_, err := r.do("a", pair.OpSwitchover)
	must.OK(t, err)
	must.Come(t, "a press on b", func() bool { return copied.Presses() > 0 })
	copied.PowerOff()
	must.OK(t, <-r.done)
	r.awaitNewVM("b", copied, anyhow)
}

// expectOff waits until the hosts agree that the VM is off for good, and nothing asks for its
// start.
func (r *restarting) expectOff(hosts string) {
	r.T.Helper()
	must.Come(r.T, "a record of a plain shutdown", func() bool {
		record, err := r.gates["b"].File.Get(r.T.Context(), "g")
		return err == nil && record.Ended && !strings.Contains(record.Reason, "to start again")
	})
	for host := range strings.SplitSeq(hosts, "") {
		r.await(host, "the shutdown", func(s api.PairStatus) bool { return s.State == "stopped" && s.Ended != "" && s.StartsAfter == "" })
	}
}

// TestShutdownOverridesRestart, on either host, and with or without the witness.
func TestShutdownOverridesRestart(t *testing.T) {
	t.Parallel()
	for _, step := range []string{pressed, ended, recorded} {
		for _, host := range []string{"a", "b"} {
			for _, withWitness := range []bool{true, false} {
				need.RunCase(t, fmt.Sprint(step, "/", host, "/", withWitness), func(t *testing.T) {
					t.Parallel()
					r := newRestarting(t, protectedVM)
					r.holdAfter(step, r.reboot)
					r.away.Store(!withWitness)
					client, stopped := r.hosts[host].client, make(chan error, 1)
					go func() {
						_, err := client.Ask(t.Context(), "g", pair.OpStop, 0)
						stopped <- err
					}()
					must.Come(t, "the cancellation", func() bool { return strings.Contains(r.readWish("a"), `"stage":4`) })
					r.away.Store(false)
					r.release()
					must.OK(t, <-stopped)
					r.expectOff("ab")
					if entries := (&story{testPair: r.testPair}).list("a").Entries; step == pressed &&
						slices.ContainsFunc(entries, func(e timeline.Entry) bool { return e.Cause == timeline.Reboot }) {
						t.Errorf("the events name a reboot: %+v", entries)
					}
					if err := <-r.done; err == nil || r.QEMU("a") != r.first {
						t.Errorf("the reboot ends with %v", err)
					}
				})
			}
		}
	}
}

func (r *restarting) wishFile(host string) string {
	return filepath.Join(r.hosts[host].cfg.StateDir, "pairs", "g", "wish")
}

func (r *restarting) readWish(host string) string {
	text, _ := os.ReadFile(r.wishFile(host)) // none is no wish
	return string(text)
}

// TestShutdownWhileHostIsOff: the host that was to start the VM returns alone, and with its old
// wish.
func TestShutdownWhileHostIsOff(t *testing.T) {
	t.Parallel()
	r := newRestarting(t, diskVM)
	r.holdAfter(recorded, r.reboot)
	r.crash("a")
	r.await("b", "the alert", func(s api.PairStatus) bool { return s.StartsAfter == "a reboot" })
	_, err := r.do("b", pair.OpStop)
	must.OK(t, err)
	r.crash("b")
	r.release()
	r.boot("a")
	r.expectOff("a")
	_, err = r.do("a", pair.OpStart) // its disks are still the VM's
	must.OK(t, err)
}

// TestOldWish: a state_dir comes back with the wish and the note of a restore that was cancelled
// since.
func TestOldWish(t *testing.T) {
	need.Programs(t, "qemu-img")
	t.Parallel()
	r := newRestarting(t, diskVM)
	r.holdAfter(pressed, r.restore)
	must.Come(t, "the stored wish", func() bool { return r.readWish("a") != "" })
	dir := r.hosts["a"].cfg.StateDir
	old, err := readLiveTree(os.DirFS(dir))
	must.OK(t, err)
	if old["pairs/g/wish"] == nil {
		t.Fatal("the copy has no wish")
	}
	_, err = r.hosts["a"].client.Ask(t.Context(), "g", pair.OpStop, 0)
	must.OK(t, err)
	if err := <-r.done; err == nil || !strings.Contains(err.Error(), "keeps its disks") {
		t.Errorf("restore: %v", err)
	}
	r.crash("b")
	r.crash("a")
	must.OK(t, errors.Join(os.RemoveAll(dir), os.CopyFS(dir, old)))
	r.boot("a")
	must.Come(t, "the end of the old restore", func() bool { return strings.Contains(r.hosts["a"].log.String(), "a rollback was interrupted") })
	r.expectOff("a")
	if r.readDisk() != "n" || r.QEMU("a") != r.first {
		t.Errorf("the disk is %q", r.readDisk())
	}
}

// TestDamagedWish: the other host, or the record, has what the file has lost.
func TestDamagedWish(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(path string) error{
		"missing": os.Remove,
		"empty":   func(path string) error { return os.Truncate(path, 0) },
		"cut off": func(path string) error { return os.Truncate(path, 30) },
		"unreadable": func(path string) error {
			return errors.Join(os.Remove(path), os.MkdirAll(filepath.Join(path, "x"), 0o700))
		},
	} {
		for _, step := range []string{pressed, recorded} {
			t.Run(name+"/"+step, func(t *testing.T) {
				t.Parallel()
				r := newRestarting(t, unprotectedVM)
				r.holdAfter(step, r.reboot)
				must.Come(t, "the wish on b", func() bool { return r.readWish("b") != "" })
				r.kill("a")
				if step == recorded {
					r.crash("b")
				}
				must.OK(t, damage(r.wishFile("a")))
				r.gates["a"].refuses.Store(nil)
				presses := r.first.Presses()
				r.boot("a")
				must.Come(t, "the next press", func() bool { return !r.first.Lives() || r.first.Presses() > presses })
				r.release()
				r.awaitNewVM("a", nil, anyhow)
			})
		}
	}
}

// TestRebootWithoutRoomForTheWish: the file cannot be written on the primary's host, which is then
// lost.
func TestRebootWithoutRoomForTheWish(t *testing.T) {
	t.Parallel()
	r := newRestarting(t, protectedVM)
	copied := r.QEMU("b")
	must.OK(t, os.MkdirAll(filepath.Join(r.wishFile("a"), "x"), 0o700))
	r.holdAfter(pressed, r.reboot)
	must.Come(t, "the wish on b", func() bool { return r.readWish("b") != "" })
	r.crash("a")
	r.awaitNewVM("b", copied, anyhow)
}

// TestStuckRestartIsAnAlarm: the status and the events say that the VM is off for a reboot.
func TestStuckRestartIsAnAlarm(t *testing.T) {
	t.Parallel()
	r := newRestarting(t, diskVM)
	r.holdAfter(recorded, r.reboot)
	st := r.await("a", "the status", func(s api.PairStatus) bool { return s.StartsAfter == "a reboot" && s.Verdict != nil })
	if st.Verdict.Has("stopped") {
		t.Errorf("the verdict: %+v", st.Verdict)
	}
	entries := (&story{testPair: r.testPair}).list("a").Entries
	if !slices.ContainsFunc(entries, func(e timeline.Entry) bool { return e.What+e.Rest == "g was shut down for a reboot." }) {
		t.Errorf("the events: %+v", entries)
	}
}

// TestOperationsTakeTurns: what is typed on either host during a restore waits for it.
func TestOperationsTakeTurns(t *testing.T) {
	need.Programs(t, "qemu-img")
	t.Parallel()
	for name, next := range map[string]func(context.Context, *api.Client) error{
		"reboot": func(ctx context.Context, c *api.Client) error {
			_, err := c.Do(ctx, "g", "restart", api.OpRequest{Orderly: true})
			return err
		},
		"resize": func(ctx context.Context, c *api.Client) error {
			_, err := c.ChangeSite(ctx, api.SiteChange{Pair: "g", Set: map[string]string{"disks[0].size": "2M"}})
			return err
		},
		"start": func(ctx context.Context, c *api.Client) error {
			_, err := c.Do(ctx, "g", pair.OpStart, api.OpRequest{})
			return err
		},
	} {
		for _, host := range []string{"a", "b"} {
			if name == "start" && host == "b" {
				continue // it is refused there once the VM runs
			}
			t.Run(name+"/"+host, func(t *testing.T) {
				t.Parallel()
				r := newRestarting(t, diskVM)
				r.holdAfter(pressed, r.restore)
				client, second := r.hosts[host].client, make(chan error, 1)
				go func() { second <- next(t.Context(), client) }()
				must.Come(t, "the second press", func() bool { return r.first.Presses() > 1 || len(second) > 0 })
				if len(second) > 0 {
					t.Fatalf("it has not waited: %v", <-second)
				}
				r.release()
				must.OK(t, <-r.done)
				must.OK(t, <-second)
				if st, _ := r.hosts["a"].daemon.VMStatus("g"); name == "reboot" && st.Generation != 5 {
					t.Errorf("generation %d is not that of two ends and two starts", st.Generation)
				}
				if r.readDisk() != "o" || !r.QEMU("a").Lives() {
					t.Errorf("the VM does not run with the restored disk, but has %q", r.readDisk())
				}
			})
		}
	}
}

// TestReloadDuringRestore: the file's change is applied afterwards.
func TestReloadDuringRestore(t *testing.T) {
	need.Programs(t, "qemu-img")
	t.Parallel()
	r := newRestarting(t, diskVM)
	r.holdAfter(pressed, r.restore)
	r.EntryYAML = strings.Replace(r.EntryYAML, "1M", "2M", 1)
	r.Config("a")
	answer, err := r.hosts["a"].client.Reload(t.Context())
	must.OK(t, err)
	if !slices.ContainsFunc(answer.Changes, func(c api.ConfigChange) bool { return strings.Contains(c.Reason, "gets the change after that") }) {
		t.Errorf("reload: %+v", answer)
	}
	r.release()
	must.OK(t, <-r.done)
}

// TestOffWithoutTheWitness: a VM that a person has shut down is no alarm, also while the witness is
// away.
func TestOffWithoutTheWitness(t *testing.T) {
	t.Parallel()
	expect := func(r *restarting, hosts, code string) {
		r.T.Helper()
		for host := range strings.SplitSeq(hosts, "") {
			r.await(host, "the verdict "+code, func(s api.PairStatus) bool { return s.Verdict != nil && s.Verdict.Code == code })
		}
	}
	restartWithoutWitness := func(r *restarting) {
		r.hosts["a"].stop(r.T)
		r.hosts["b"].stop(r.T)
		r.away.Store(true)
		r.boot("a")
	}
	t.Run("before", func(t *testing.T) {
		t.Parallel()
		r := newRestarting(t, protectedVM)
		_, err := r.do("a", pair.OpStop)
		must.OK(t, err)
		r.expectOff("ab")
		restartWithoutWitness(r)
		expect(r, "a", "unknown") // b may have started it
		r.boot("b")
		expect(r, "ab", "stopped")
	})
	t.Run("meanwhile", func(t *testing.T) {
		t.Parallel()
		r := newRestarting(t, protectedVM)
		r.away.Store(true)
		r.first.PowerOff()
		expect(r, "ab", "stopped")
		restartWithoutWitness(r)
		r.boot("b")
		expect(r, "ab", "stopped")
	})
	t.Run("for a reboot", func(t *testing.T) {
		t.Parallel()
		r := newRestarting(t, protectedVM)
		r.holdAfter(recorded, r.reboot)
		r.away.Store(true)
		restartWithoutWitness(r)
		r.boot("b")
		expect(r, "a", "starting")
	})
}
