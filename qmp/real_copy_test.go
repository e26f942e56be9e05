package qmp

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/conntest"
	"colod/internal/test/must"
	"colod/qmp/relay"
)

// busyGuest is a floppy whose boot sector changes each page of memory from 2 MiB up to top in
// turns, and rests for so many ticks of the processor's counter after each.
func busyGuest(t *testing.T, top, ticks uint32) string {
	code := []byte{
		0xfa,       // cli
		0x31, 0xc0, // xor ax,ax
		0x8e, 0xd8, // mov ds,ax
		0x66, 0x0f, 0x01, 0x16, 0x70, 0x7c, // lgdt [0x7c70]
		0x0f, 0x20, 0xc0, // mov eax,cr0
		0x0c, 0x01, // or al,1
		0x0f, 0x22, 0xc0, // mov cr0,eax
		0x66, 0xea, 0x1b, 0x7c, 0, 0, 8, 0, // jmp 8:0x7c1b, with 32 bits from there on
		0x66, 0xb8, 0x10, 0, // mov ax,16
		0x8e, 0xd8, // mov ds,ax
		0x8e, 0xc0, // mov es,ax
		0xbf, 0, 0, 0x20, 0, // pass: mov edi,2 MiB
		0x45,       // inc ebp
		0x89, 0x2f, // page: mov [edi],ebp
		0x0f, 0x31, // rdtsc
		0x89, 0xc3, // mov ebx,eax
		0x0f, 0x31, // wait: rdtsc
		0x29, 0xd8, // sub eax,ebx
		0x3b, 0x05, 0x4b, 0x7c, 0, 0, // cmp eax,[ticks]
		0x72, 0xf4, // jb wait
		0x81, 0xc7, 0, 0x10, 0, 0, // add edi,4096
		0x3b, 0x3d, 0x4f, 0x7c, 0, 0, // cmp edi,[top]
		0x72, 0xe0, // jb page
		0xeb, 0xd8, // jmp pass
	}
	b := make([]byte, 1440<<10)
	copy(b, code)
	binary.LittleEndian.PutUint32(b[0x4b:], ticks)
	binary.LittleEndian.PutUint32(b[0x4f:], top)
	for i, d := range []uint64{0, 0x00cf9a000000ffff, 0x00cf92000000ffff} { // descriptors: none, code, data
		binary.LittleEndian.PutUint64(b[0x58+8*i:], d)
	}
	copy(b[0x70:], []byte{23, 0, 0x58, 0x7c, 0, 0})
	b[510], b[511] = 0x55, 0xaa
	path := filepath.Join(t.TempDir(), "busy.img")
	must.OK(t, os.WriteFile(path, b, 0o600))
	return path
}

// slow is a wire that a VM outruns, in bytes a second.
const slow = 24 << 20

// slowCopyLimit ends a copy over the slow wire that hangs. The wire sleeps 2.6 ms for each part,
// and loses the time by which it wakes late. At a quarter of its rate, a pass over the busy VM's
// memory takes 10 s. QEMU needs two passes for each of the throttle's nine steps.
const slowCopyLimit = 5 * time.Minute

// slowWire carries so many bytes a second.
type slowWire struct {
	net.Conn
	rate float64
	free time.Time
}

func (w *slowWire) Write(b []byte) (n int, err error) {
	for len(b) > 0 && err == nil {
		part := b[:min(len(b), 64<<10)]
		if now := time.Now(); w.free.Before(now) {
			w.free = now
		}
		w.free = w.free.Add(time.Duration(float64(len(part)) / w.rate * float64(time.Second)))
		time.Sleep(time.Until(w.free))
		var m int
		m, err = w.Conn.Write(part)
		n, b = n+m, b[m:]
	}
	return n, err
}

// busyPair returns a QEMU whose VM changes 58 of its 64 MiB as fast as it can, and a QEMU for its
// secondary.
func busyPair(t *testing.T) (p, s *QEMU) {
	args := []string{"-drive", "if=floppy,format=raw,readonly=on,file=" + busyGuest(t, 60<<20, 1)}
	a, b := testConfig(t, "p"), testConfig(t, "s")
	a.Args, b.Args = args, args
	p, s = launch(t, a, false), launch(t, b, true)
	for end := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) { // the firmware comes first
		if time.Now().After(end) {
			t.Fatal("the guest does not write")
		}
		if peek(t, p, 0x3000000) != 0 {
			return p, s
		}
	}
}

// peek reads 32 bits of the VM's memory.
func peek(t *testing.T, v *QEMU, at uint32) (word uint32) {
	t.Helper()
	var said, address string
	must.OK(t, v.mon.Run(testContext(t, 10*time.Second), "human-monitor-command", map[string]string{"command-line": fmt.Sprintf("xp /1wx %#x", at)}, &said))
	if _, err := fmt.Sscan(said, &address, &word); err != nil {
		t.Fatalf("%q: %v", said, err)
	}
	return word
}

// join makes the stream from p to s, with a wire between their relays that carries so many bytes a
// second.
func join(t *testing.T, p, s *QEMU, rate float64) (out string, cut func()) {
	ctx := testContext(t, 20*time.Second)
	a, b := conntest.Loopback(t)
	in, out := filepath.Join(s.RunDir(), "state-in.sock"), filepath.Join(p.RunDir(), "state.sock")
	must.OK(t, s.PrepareSecondary(ctx, in))
	rs, err := relay.NewSecondary(ctx, b, in, relay.Options{})
	must.OK(t, err)
	t.Cleanup(rs.Cut)
	rp, err := relay.NewPrimary(out, func(context.Context) (net.Conn, error) { return &slowWire{Conn: a, rate: rate}, nil }, relay.Options{})
	must.OK(t, err)
	t.Cleanup(rp.Cut)
	return out, rp.Cut
}

// sleeps is the share of 1,000 samples, a millisecond apart, in which the VM's virtual CPU neither
// runs nor waits for a processor. The VM never rests. The scheduler's sums would not do: they lack
// the time that a hypervisor takes from this machine.
func sleeps(t *testing.T, v *QEMU) float64 {
	tids, err := v.CPUThreads(testContext(t, 10*time.Second))
	must.OK(t, err)
	const samples = 1000
	asleep := 0
	for range samples {
		stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/stat", v.PID(), tids[0]))
		must.OK(t, err)
		if !bytes.Contains(stat, []byte(") R ")) {
			asleep++
		}
		time.Sleep(time.Millisecond)
	}
	return float64(asleep) / samples
}

// TestRealCopyOfBusyVM: a VM that changes memory faster than the wire carries is protected, by
// taking processor time from it. It has all of its time when it is protected, also after
// checkpoints, and says what it cost.
func TestRealCopyOfBusyVM(t *testing.T) {
	p, s := busyPair(t)
	out, _ := join(t, p, s, slow)
	ctx := testContext(t, slowCopyLimit)
	began, most := time.Now(), 0
	done := make(chan error, 1)
	go func() {
		_, err := p.StartColo(ctx, out)
		done <- err
	}()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for copying := true; copying; {
		select {
		case <-tick.C:
			if c := p.FirstCopy(); c != nil {
				most = max(most, c.Throttled)
			}
		case err := <-done:
			if err != nil {
				t.Fatalf("%v; %+v", err, p.FirstCopy())
			}
			copying = false
		}
	}
	c := p.FirstCopy()
	t.Logf("copied in %v, throttled by %d %% at most: %+v", time.Since(began), most, c)
	if most == 0 || c.Throttled != 0 || c.Lost <= 0 || c.Lost > time.Since(began) || c.Changes < 1<<20 || c.Sent < c.Total/2 {
		t.Errorf("throttled by %d %% at most; %+v", most, c)
	}
	for i := range 4 {
		if part := sleeps(t, p); part > 0.1 {
			t.Errorf("after %d checkpoints the guest is kept from running for %.0f %% of the time", i, 100*part)
		}
		c, err := p.Checkpoint(ctx)
		must.OK(t, err)
		t.Logf("checkpoint: %v", c.Pause())
	}
}

// TestRealThrottleEndsWithColod: when colod dies in the middle of the first copy, the VM gets its
// processor time back.
func TestRealThrottleEndsWithColod(t *testing.T) {
	p, s := busyPair(t)
	out, cut := join(t, p, s, slow)
	ctx := testContext(t, slowCopyLimit)
	done := make(chan error, 1)
	go func() {
		_, err := p.StartColo(ctx, out)
		done <- err
	}()
	for c := p.FirstCopy(); c == nil || c.Throttled < 2*throttleStep; c = p.FirstCopy() {
		select {
		case err := <-done:
			t.Fatalf("the copy ended first: %v", err)
		case <-time.After(10 * time.Millisecond):
		}
	}
	p.Close()
	cut()
	if err := <-done; err == nil {
		t.Error("the copy did not end")
	}
	v, err := Adopt(ctx, p.RunDir())
	must.OK(t, err)
	defer v.Close()
	for m := (MigrationStatus{}); m.Status != "failed"; {
		if m, err = v.QueryMigrate(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if part := sleeps(t, v); part > 0.1 {
		t.Errorf("the guest is kept from running for %.0f %% of the time", 100*part)
	}
}
