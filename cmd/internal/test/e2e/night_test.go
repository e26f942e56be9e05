package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/coordinator/health/timeline"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/image"
	"colod/internal/test/must"
)

func readEvents(t *testing.T, l *lab.Lab, host string) (all []timeline.Entry) {
	out, _, _ := colod(t, "events", "--json", "--sentences", "--socket", l.Socket(host)) // a host that is starting has none
	for line := range strings.Lines(out) {
		var e timeline.Entry
		if json.Unmarshal([]byte(line), &e) == nil && e.ID != "" {
			all = append(all, e)
		}
	}
	return all
}

// nightSteps are faults of the lab and commands, with the events that follow, as kind/cause. P and
// S are the hosts of the primary and the secondary at the beginning of the row.
var nightSteps = [][]struct{ do, events string }{
	{{"kill-vm P", "moved/qemu-ended protected"}},
	{{"kill-vm S", "unprotected/qemu-ended protected"}},
	{{"kill-node P", "host-down moved/host-lost"}, {"heal P", "host-back protected"}},
	{{"kill-node S", "host-down unprotected/host-lost"}, {"heal S", "host-back protected"}},
	{{"stop-arbiter", "witness-down"}, {"start-arbiter", "witness-back"}},
	{{"restart-colod S", "host-stopped/request unprotected/daemon-stopped host-back protected"}},
	{{"colod host drain P", "host-drained moved/drained"}, {"colod host resume P", "host-resumed protected moved/request protected"}},
	{{"colod host drain S", "host-drained unprotected/drained"}, {"kill-node P", "host-down missing/host-lost"},
		{"heal P", "host-back started/host-lost"}, {"kill-vm P", "restarted/qemu-ended"}, {"colod host resume S", "host-resumed protected"}},
	{{"colod migrate guest", "moved/request protected"}},
	{{"colod reboot guest", "restarted/request protected"}},
	{{"colod backup guest DIR --keep 1", "backed-up"}},
	{{"colod snapshot create guest --memory", "unprotected/snapshot protected snapshot-taken"}},
}

// outage is a time of more than a second in which the client had no answer.
type outage struct{ from, to time.Time }

// watchOutages sends datagrams, because TCP's retransmissions would make an outage look longer.
func watchOutages(t *testing.T, l *lab.Lab) (end func() []outage) {
	var conn net.Conn
	must.OK(t, l.In(lab.Client, func() (err error) {
		conn, err = net.Dial("udp", image.IPv4+":7")
		return err
	}))
	var all []outage
	var client sync.WaitGroup
	client.Go(func() {
		for last, buf := time.Now(), make([]byte, 8); conn.SetDeadline(time.Now().Add(50*time.Millisecond)) == nil; time.Sleep(50 * time.Millisecond) {
			_, _ = conn.Write(buf)
			for _, err := conn.Read(buf); err == nil; _, err = conn.Read(buf) {
				if time.Since(last) > time.Second {
					all = append(all, outage{last, time.Now()})
				}
				last = time.Now()
			}
		}
	})
	t.Cleanup(func() { conn.Close() })
	return func() []outage {
		conn.Close()
		client.Wait()
		return all
	}
}

// TestNight: after twenty faults and operations, both hosts name each with its cause, and nothing
// else. Each fault, and each outage of a client, has its time in them to a second.
func TestNight(t *testing.T) {
	needLab(t)
	l := up(t, "night", lab.Options{Disk: "32M", Witness: "etcd", Members: 1, Timeout: 3 * time.Second})
	a, dir, rng := &admin{t: t, l: l, values: []int{0}}, t.TempDir(), rand.New(rand.NewPCG(seed, 0))
	isNear := func(x, y time.Time) bool { return x.Sub(y).Abs() <= time.Second }
	listOutages, want := watchOutages(t, l), []string{"started", "protected"}
	var events []timeline.Entry
	awaitEvents := func(host string) {
		var got []string
		slices.Sort(want)
		for limit := time.Now().Add(2 * time.Minute); !slices.Equal(got, want); time.Sleep(200 * time.Millisecond) {
			if got, events = nil, readEvents(t, l, host); time.Now().After(limit) {
				t.Fatalf("want the events %v", want)
			}
			for _, e := range events {
				// After a host has died, the other one may keep its image, and colod compares the
				// disks.
				if e.Kind != timeline.Note || !strings.Contains(e.What, ".undamaged") && !strings.Contains(e.What, " are equal: ") {
					got = append(got, strings.TrimSuffix(fmt.Sprint(e.Kind, "/", e.Cause), "/"))
				}
			}
			slices.Sort(got)
		}
	}
	defer func() {
		for _, e := range events {
			t.Log(e.Time.Format("15:04:05.0"), e.What+e.Rest)
		}
	}()
	for _, row := range rng.Perm(len(nightSteps)) {
		primary := status(t, l).Speaker
		for _, step := range nightSteps[row] {
			line := strings.NewReplacer("DIR", dir, " P", " "+primary, " S", " "+other(primary)).Replace(step.do)
			kind, rest, _ := strings.Cut(line, " ")
			began, asked := time.Now(), pick(rng, l.Hosts()...)
			if kind != "colod" {
				fault(t, l, kind, rest)
				asked = other(rest)
			} else if said, err := a.run(asked, rest); err != nil {
				t.Fatal(said)
			}
			if kind == lab.StartWitness { // it is back after its election
				must.OK(t, lab.AwaitWitness(t.Context(), l))
				began = time.Now()
			}
			ended := time.Now()
			want = append(want, strings.Fields(step.events)...)
			if awaitEvents(asked); !slices.ContainsFunc(events, func(e timeline.Entry) bool {
				return strings.HasPrefix(step.events, string(e.Kind)) && e.Time.After(began.Add(-time.Second)) && e.Time.Before(ended.Add(time.Second))
			}) {
				t.Errorf("%s from %v to %v has no event at that time", line, began, ended)
			}
			if !strings.Contains(step.events, "missing") {
				a.checkWrites()
			}
		}
	}
	for _, o := range listOutages() {
		// colod does not know when a VM has finished its boot.
		i := slices.IndexFunc(events, func(e timeline.Entry) bool {
			from := e.Time.Add(-time.Duration(e.WaitedMS+e.DownMS) * time.Millisecond)
			boots := e.Kind == timeline.Started || e.Kind == timeline.Restarted
			return e.VM != "" && isNear(from, o.from) && (boots && e.Time.Before(o.to) || e.WaitedMS > 0 && isNear(e.Time, o.to))
		})
		if t.Logf("no answer from %s for %.1f s", o.from.UTC().Format("15:04:05.0"), o.to.Sub(o.from).Seconds()); i < 0 {
			t.Error("no event tells of this outage")
		}
	}
	a.await("the same events on both hosts", func(*lab.Status) bool {
		return reflect.DeepEqual(readEvents(t, l, lab.HostA), readEvents(t, l, lab.HostB))
	})
	awaitEvents(lab.HostA)
}
