package etcd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/pair"
	"colod/coordinator/witness"
	lab "colod/deploy/lab/etcd"
	"colod/internal/test/must"
)

func TestSwap(t *testing.T) {
	c := newCluster(t, 1)
	a, b := c.open(t), c.open(t)
	ctx := within(t, longEnough)
	if r, err := a.Get(ctx, "p"); err != nil || r.Exists() {
		t.Fatalf("record before the first swap: %v, %v", r, err)
	}
	r1 := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	holds(t, b, r1)

	// Another one comes too late, whether it has seen the record or not.
	for _, x := range []*Witness{b, c.open(t)} {
		got, err := x.Swap(ctx, witness.Record{}, record("p", 1, "b", ""))
		if !errors.Is(err, witness.ErrLost) || got != r1 {
			t.Fatalf("second creation: %v, %v", got, err)
		}
	}
	r2 := won(t, a, r1, record("p", 2, "a", "b"))
	r3 := won(t, b, r2, record("p", 3, "b", ""))
	got, err := a.Swap(ctx, r2, record("p", 3, "a", "")) // its memory of the key is old
	if !errors.Is(err, witness.ErrLost) || got != r3 {
		t.Fatalf("swap of a record that is no more: %v, %v", got, err)
	}
	// The whole record counts, not only its generation.
	other := r3
	other.Reason = "something else"
	if got, err := a.Swap(ctx, other, record("p", 4, "a", "")); !errors.Is(err, witness.ErrLost) || got != r3 {
		t.Fatalf("swap of a record that never was: %v, %v", got, err)
	}
	ended := record("p", 4, "b", "")
	ended.Ended = true
	won(t, b, r3, ended)
	holds(t, a, ended)

	// VMs and prefixes are kept apart.
	won(t, a, witness.Record{}, record("q", 1, "b", ""))
	x := c.open(t, func(cfg *Config) { cfg.Prefix = "/other" })
	if r, err := x.Get(ctx, "p"); err != nil || r.Exists() {
		t.Errorf("another prefix: %v, %v", r, err)
	}
	holds(t, a, ended)
}

func TestSwapRefusesWhatNoCallerMeans(t *testing.T) {
	c := newCluster(t, 1)
	a := c.open(t)
	for name, tc := range map[string]struct{ prev, next witness.Record }{
		"lower generation":     {record("p", 2, "a", ""), record("p", 1, "b", "")},
		"same generation":      {record("p", 1, "a", ""), record("p", 1, "b", "")},
		"no speaker":           {witness.Record{}, record("p", 1, "", "")},
		"speaker is standby":   {witness.Record{}, record("p", 1, "a", "a")},
		"two VMs":              {record("p", 1, "a", ""), record("q", 2, "a", "")},
		"name with a slash":    {witness.Record{}, record("p/q", 1, "a", "")},
		"no name":              {witness.Record{}, record("", 1, "a", "")},
		"more than a record":   {witness.Record{}, witness.Record{VM: "p", Generation: 1, Primary: "a", Reason: strings.Repeat("x", maxRecord)}},
		"ended with a standby": {witness.Record{}, witness.Record{VM: "p", Generation: 1, Primary: "a", Secondary: "b", Ended: true}},
	} {
		_, err := a.Swap(within(t, longEnough), tc.prev, tc.next)
		if err == nil || errors.Is(err, witness.ErrLost) || errors.Is(err, witness.ErrUnknown) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if r, err := a.Get(within(t, longEnough), "p"); err != nil || r.Exists() {
		t.Errorf("something was written: %v, %v", r, err)
	}
	if _, err := a.Get(within(t, longEnough), "../x"); err == nil {
		t.Error("a name that leaves the prefix was read")
	}
}

// put writes raw values behind the witness's back.
func (c *cluster) put(t *testing.T, a *Witness, key, value string) {
	t.Helper()
	if _, err := a.endpoints[0].kv.Put(within(t, longEnough), key, value); err != nil {
		t.Fatal(err)
	}
}

func TestUnknownFieldsAreIgnored(t *testing.T) {
	c := newCluster(t, 1)
	a, ctx := c.open(t), within(t, longEnough)
	const value = `{"format":"colod-record-1","record":{"pair":"p","generation":7,"speaker":"a","standby":"b","ended":false,"reason":"",` +
		`"added":[%d]},"writer":"w","more":{}}`
	prev, next := witness.Record{VM: "p", Generation: 7, Primary: "a", Secondary: "b"}, witness.Record{VM: "p", Generation: 8, Primary: "b"}
	c.put(t, a, a.recordKey("p"), fmt.Sprintf(value, 1))
	if got, err := a.Get(ctx, "p"); err != nil || got != prev {
		t.Fatalf("read %v: %v", got, err)
	}
	// A change of only an unknown field does not make the swap lose.
	c.put(t, a, a.recordKey("p"), fmt.Sprintf(value, 2))
	_, err := a.Swap(ctx, prev, next)
	must.OK(t, err)
	res, err := a.endpoints[0].kv.Get(ctx, a.recordKey("p"))
	must.OK(t, err)
	written, _ := a.newest("p")
	want := `{"format":"colod-record-1","record":{"pair":"p","generation":8,"speaker":"b","standby":"","ended":false,"reason":""},` +
		`"writer":"` + written.writer + `"}`
	if got := string(res.Kvs[0].Value); got != want {
		t.Errorf("the swap has written %s, want %s", got, want)
	}
	if got, err := a.Swap(ctx, prev, record("p", 8, "a", "")); !errors.Is(err, witness.ErrLost) || got != next {
		t.Errorf("the second swap of that record finds %v: %v", got, err)
	}
}

func TestForeignValuesAreNeverOverwritten(t *testing.T) {
	c := newCluster(t, 1)
	a := c.open(t)
	good, err := encodeRecord(record("p", 1, "a", ""), "writer")
	must.OK(t, err)
	for name, tc := range map[string]struct{ value, want string }{
		"not JSON":     {"hello", "not a record"},
		"empty":        {"", "not a record"},
		"newer format": {strings.Replace(string(good), witness.RecordFormat, "colod-record-2", 1), "newer colod"},
		"cut short":    {string(good[:len(good)-5]), "not a record"},
		"misspelled":   {strings.Replace(string(good), `"standby"`, `"stanby"`, 1), `lacks the field "standby"`},
		"no record":    {`{"format":"colod-record-1","writer":"writer"}`, "not a record"},
		"repeated":     {strings.Replace(string(good), `"writer":`, `"record":{},"writer":`, 1), "not a record"},
		"another pair": {strings.Replace(string(good), `"pair":"p"`, `"pair":"q"`, 1), `to VM "q"`},
		"no writer":    {strings.Replace(string(good), `"writer":"writer"`, `"writer":""`, 1), "which swap"},
		"two":          {string(good) + string(good), "not a record"},
		"huge":         {string(good) + strings.Repeat(" ", maxRecord), "larger"},
	} {
		c.put(t, a, a.recordKey("p"), tc.value)
		var corrupt *CorruptError
		_, err := a.Get(within(t, longEnough), "p")
		if !errors.As(err, &corrupt) || !strings.Contains(err.Error(), tc.want) || !strings.Contains(err.Error(), "/colod/pairs/p/record") {
			t.Errorf("%s: %v, want %q", name, err, tc.want)
		}
		_, err = a.Swap(within(t, longEnough), witness.Record{}, record("p", 1, "a", ""))
		if !errors.As(err, &corrupt) || errors.Is(err, witness.ErrUnknown) {
			t.Errorf("%s: swap: %v", name, err)
		}
		res, err := a.endpoints[0].kv.Get(within(t, longEnough), a.recordKey("p"))
		if err != nil || string(res.Kvs[0].Value) != tc.value {
			t.Errorf("%s: the value was changed", name)
		}
	}
}

// TestRecordThatWentBack: etcd is restored from a backup that is older than a takeover. Ready
// reports that. colod is restarted on the host that has taken over, and does not end the VM there.
func TestRecordThatWentBack(t *testing.T) {
	c := newCluster(t, 1)
	a := c.open(t)
	before := won(t, a, witness.Record{}, record("p", 1, "a", "b"))
	res, err := a.endpoints[0].kv.Get(within(t, longEnough), a.recordKey("p"))
	must.OK(t, err)
	newest := won(t, a, before, record("p", 2, "b", ""))
	c.put(t, a, a.recordKey("p"), string(res.Kvs[0].Value))
	holds(t, a, before)
	var back *WentBackError
	if err := a.Ready(within(t, longEnough), "p"); !errors.As(err, &back) || back.Seen != newest || back.Now != before {
		t.Errorf("Ready: %v", err)
	}
	a = c.open(t)
	m := pair.New(pair.Config{VM: "p", Self: "b", Peers: []string{"a"}})
	todo := m.Step(pair.Start{Boot: 1, Last: pair.Newest{Record: newest}})
	for len(todo) > 0 {
		var ev pair.Event
		switch act := todo[0].(type) {
		case pair.ReadRecord:
			r, err := a.Get(within(t, longEnough), "p")
			must.OK(t, err)
			ev = pair.RecordRead{Op: act.Op, Record: r}
		case pair.Swap:
			r, err := a.Swap(within(t, longEnough), act.Prev, act.Next)
			ev = pair.SwapResult(act.Op, r, err)
		case pair.FindQEMU:
			ev = pair.QEMUFound{Op: act.Op, Found: true}
		case pair.FreeQEMU:
			ev = pair.QEMUFreed{Op: act.Op}
		case pair.Speak:
			ev = pair.Speaking{Op: act.Op}
		case pair.EndQEMU:
			t.Fatalf("the guest is ended: %s", m.Reason())
		}
		if todo = todo[1:]; ev != nil {
			todo = append(todo, m.Step(ev)...)
		}
	}
	now, err := a.Get(within(t, longEnough), "p")
	if err != nil || m.State() != pair.Unprotected || now.Primary != "b" || now.Generation != 3 {
		t.Errorf("%s: %s; record %v, %v", m.State(), m.Reason(), now, err)
	}
}

// TestSameRecordWrittenAgain: only the record counts for a swap, and not when or by which hand it
// was written.
func TestSameRecordWrittenAgain(t *testing.T) {
	c := newCluster(t, 1)
	a := c.open(t)
	r1 := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	same, err := encodeRecord(r1, "hand")
	must.OK(t, err)
	c.put(t, a, a.recordKey("p"), string(same))
	won(t, a, r1, record("p", 2, "a", "b"))
}

func TestUnansweredSwapIsDecidedByTheNextMember(t *testing.T) {
	c := newCluster(t, 3)
	a := c.open(t)
	r1 := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	// The swap reaches a member, but its answer never comes back.
	drop := &deaf{}
	a = c.open(t, func(cfg *Config) { cfg.Dial = drop.dialer(cfg.Dial) })
	holds(t, a, r1)
	for i := range uint64(10) {
		drop.on(c.Endpoints()[a.preferred.Load()])
		r := won(t, a, r1, record("p", 2+i, "a", ""))
		r1 = r
		drop.off()
	}
	holds(t, c.open(t), r1)
}

func TestUnansweredSwapIsUnknown(t *testing.T) {
	c := newCluster(t, 1)
	drop := &deaf{}
	a := c.open(t, func(cfg *Config) { cfg.Dial = drop.dialer(cfg.Dial) })
	r1 := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	drop.on(c.Endpoints()[0])
	r2 := record("p", 2, "a", "b")
	began := time.Now()
	_, err := a.Swap(within(t, 2*time.Second), r1, r2)
	t.Logf("after %v: %v", time.Since(began), err)
	var e *Error
	if !errors.Is(err, witness.ErrUnknown) || !errors.As(err, &e) || !e.Unknown {
		t.Fatalf("swap without answer: %v", err)
	}
	if !strings.Contains(err.Error(), c.Endpoints()[0]) || !strings.Contains(err.Error(), "no answer") {
		t.Errorf("the error names neither endpoint nor cause: %v", err)
	}
	drop.off()
	// It had been carried out.
	holds(t, a, r2)
	// And who asks for the same again learns that the record is no longer what it takes it for.
	if got, err := a.Swap(within(t, longEnough), r1, r2); !errors.Is(err, witness.ErrLost) || got != r2 {
		t.Errorf("the same swap again: %v, %v", got, err)
	}
}

func TestFrozenMember(t *testing.T) {
	c := newCluster(t, 1)
	a := c.open(t)
	r1 := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	must.OK(t, c.Pause(0))
	r2 := record("p", 2, "a", "b")
	_, err := a.Swap(within(t, 4*time.Second), r1, r2)
	if !errors.Is(err, witness.ErrUnknown) {
		t.Fatalf("swap at a frozen member: %v", err)
	}
	if _, err := a.Get(within(t, 2*time.Second), "p"); err == nil || !strings.Contains(err.Error(), "frozen") {
		t.Errorf("read at a frozen member: %v", err)
	}
	must.OK(t, c.Continue(0))
	// Whatever waited there is carried out or not; then the record tells, and the same swap decides
	// if it was not.
	got, err := a.Get(within(t, longEnough), "p")
	must.OK(t, err)
	switch got {
	case r2:
	case r1:
		if cur, err := a.Swap(within(t, longEnough), r1, r2); cur != r2 {
			t.Fatalf("swap again: %v, %v", cur, err)
		}
	default:
		t.Fatalf("record is %v", got)
	}
	holds(t, c.open(t), r2)
}

func TestFrozenMembersOfThree(t *testing.T) {
	c := newCluster(t, 3)
	a := c.open(t)
	r := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	for i := range 3 {
		// The one that is asked first, and after it the others.
		must.OK(t, c.Pause(i))
		a.preferred.Store(uint32(i))
		began := time.Now()
		r = won(t, a, r, record("p", r.Generation+1, "a", ""))
		t.Logf("member %d frozen: swap took %v", i, time.Since(began))
		must.OK(t, c.Continue(i))
	}
	// Without a majority nothing is decided, and nothing is lost.
	for i := range 2 {
		must.OK(t, c.Pause(i))
	}
	_, err := a.Swap(within(t, 2*time.Second), r, record("p", r.Generation+1, "a", "b"))
	if !errors.Is(err, witness.ErrUnknown) {
		t.Errorf("swap with one of three: %v", err)
	}
	for i := range 2 {
		must.OK(t, c.Continue(i))
	}
	got, err := a.Get(within(t, longEnough), "p")
	if err != nil || got.Generation < r.Generation || got.Generation > r.Generation+1 {
		t.Errorf("record afterwards: %v, %v", got, err)
	}
}

func TestAwayAndBack(t *testing.T) {
	c := newCluster(t, 1)
	a := c.open(t)
	r := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	for i := range 3 {
		must.OK(t, c.Stop(0))
		_, err := a.Get(within(t, 3*time.Second), "p")
		if err == nil || !strings.Contains(err.Error(), c.Endpoints()[0]) || !strings.Contains(err.Error(), "start etcd") {
			t.Errorf("read without etcd: %v", err)
		}
		_, err = a.Swap(within(t, time.Second), r, record("p", r.Generation+1, "b", ""))
		if err == nil || errors.Is(err, witness.ErrLost) {
			t.Errorf("swap without etcd: %v", err)
		}
		if errors.Is(err, witness.ErrUnknown) {
			t.Errorf("a swap that nothing listened to is called unknown: %v", err)
		}
		// While it is away, too, a witness can be opened.
		late := c.open(t)
		must.OK(t, c.Restart(0))
		began := time.Now()
		must.OK(t, c.WaitHealthy(t.Context(), 0))
		holds(t, a, r)
		t.Logf("round %d: back %v after its start", i, time.Since(began))
		holds(t, late, r)
		r = won(t, late, r, record("p", r.Generation+1, "a", ""))
		holds(t, a, r)
	}
}

func TestCloseEndsWhatIsUnderWay(t *testing.T) {
	c := newCluster(t, 1)
	a := c.open(t)
	must.OK(t, c.Pause(0))
	done := make(chan error, 1)
	go func() {
		_, err := a.Get(context.Background(), "p")
		done <- err
	}()
	time.Sleep(50 * time.Millisecond)
	must.OK(t, a.Close())
	if err := <-done; err == nil {
		t.Error("a read of a closed arbiter succeeded")
	}
	if _, err := a.Get(context.Background(), "p"); err == nil {
		t.Error("a read after Close succeeded")
	}
	must.OK(t, c.Continue(0))
}

// history is every record of a VM that etcd ever held, in order.
func (c *cluster) history(t *testing.T, a *Witness, vm string, last uint64) []stored {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), longEnough)
	defer cancel()
	var all []stored
	for res := range a.endpoints[a.preferred.Load()].client.Watch(ctx, a.recordKey(vm), clientv3.WithRev(1)) {
		for _, ev := range res.Events {
			st, why := decodeRecord(ev.Kv.Value, vm)
			if why != "" {
				t.Fatal(why)
			}
			all = append(all, st)
			if st.Record.Generation == last {
				return all
			}
		}
	}
	t.Fatal("the history has no end")
	return nil
}

// TestSwapsWhileSpaceEnds: etcd carries out the write that crosses its quota, and then answers that
// there is no space. Each swap is told to have happened if it did, and only then.
func TestSwapsWhileSpaceEnds(t *testing.T) {
	program := filepath.Join(t.TempDir(), "etcd")
	must.OK(t, os.WriteFile(program, []byte("#!/bin/sh\nexec etcd --quota-backend-bytes=16777216 \"$@\"\n"), 0o700))
	c := newCluster(t, 1, func(cfg *lab.Config) { cfg.Binary = program })
	// Each swap is sent once, so that one answer decides.
	a := c.open(t, func(cfg *Config) { cfg.Hedge, cfg.Attempt = longEnough, longEnough })
	reason := strings.Repeat("x", 6000)
	const vms = 64
	var last, refused [vms]witness.Record // last is what was won
	var wg sync.WaitGroup
	for i := range vms {
		wg.Go(func() {
			for refused[i].Generation == 0 {
				next := witness.Record{VM: fmt.Sprintf("p%d", i), Generation: last[i].Generation + 1, Primary: "a", Reason: reason}
				_, err := a.Swap(within(t, longEnough), last[i], next)
				switch {
				case err == nil:
					last[i] = next
				case errors.Is(err, rpctypes.ErrNoSpace) && !errors.Is(err, witness.ErrUnknown):
					refused[i] = next
				default:
					t.Errorf("%v", err)
					return
				}
			}
		})
	}
	wg.Wait()
	for i := range vms {
		if refused[i].Exists() {
			got, err := a.Get(within(t, longEnough), refused[i].VM)
			if err != nil || got.Generation != last[i].Generation {
				t.Errorf("pair %d: generation %d was won, %d refused, and %d is there (%v)", i, last[i].Generation, refused[i].Generation, got.Generation, err)
			}
		}
	}
}
