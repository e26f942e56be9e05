package pair

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"colod/coordinator/witness"
)

// The scenarios in testdata/scenarios are stories of two hosts. The commands:
//
//	nodes N               there are N hosts, a, b, c ...; two if this is not said
//	config HOST k=v       sets a field of the host's Config, for its next start
//	start HOST            colod starts on the host; its QEMU, if any, is still there
//	protected             both start, and the VM is protected; not shown, see 01-first-start
//	settle                whatever is asked for succeeds and messages arrive, until nothing is left
//	pass TIME             time passes, and settle
//	event HOST NAME k=v   something happens on the host
//	hold HOST ACTION      the action is left unanswered; "go HOST" answers what is left
//	fail HOST ACTION TEXT the next such action fails
//	outside HOST          it is in no host's list; its colod makes a pair machine when it is asked for a secondary
//	away HOST, back HOST  the witness cannot, can be reached from the host
//	arbiter HOST NAME     the host asks the witness of that name, which has records of its own
//	seed NAME A [B]       the witness of that name has a record of generation 2, with primary A and secondary B
//	inherit FROM TO       the second witness gets the record of the first
//	backup, restore       the witnesses are saved; they are set back to that. Without a backup they are emptied
//	cut, heal             the hosts cannot, can talk
//	lose HOST [OTHER]     heartbeats of the other host, or of all others, are missed at HOST
//	vm HOST found|none|paused|left|loose  whether a QEMU is found there at the next start, and how; loose: it runs the VM without colod
//	images HOST good|lost|restored [WHY]  what the VM's disks on the host are worth
//	halt HOST STATE       the VM there is paused, and QEMU gives this as its run state
//	record                show the record
//	paused                show where the VM is paused
//	held                  show what maintenance holds back
//	state                 show both hosts
//
// Shown are the actions (->) and what comes from the other host (<-). Checkpoint numbers and
// sessions are the pair machine's; reads of the record by poll are not shown, nor are questions for
// the run state.
type storyHost struct {
	name         string
	cfg          Config
	m            *Machine
	boots        uint64
	found        bool
	paused, left bool // as found
	todo         []Action
	hold         map[string]bool
	fail         map[string]string
	qemu         uint64
	runState     string // of that QEMU; "" is running
	loose        bool   // a QEMU runs the VM there without colod
	outside      bool   // it is in no list
	away         bool   // the witness cannot be reached from it
	witness      string // that it asks; "" is one without an identity
	maint        *Maintained
	heir         uint64 // kept by Inherit
	last         Newest // known to the former colod
	images       Images
	told         bool  // of them
	launchCause  Cause // of each launch that fails
}

type story struct {
	t     *testing.T
	names []string
	hosts map[string]*storyHost
	recs  map[string]witness.Record // by witness
	saved map[string]witness.Record // by "backup"
	cut   bool
	now   time.Duration
	out   strings.Builder
	mail  []mail
}

type mail struct {
	from, to *storyHost
	msg      Message
}

func newStory(t *testing.T) *story {
	s := &story{t: t, recs: map[string]witness.Record{}}
	s.setHosts(2)
	return s
}

func (s *story) setHosts(count int) {
	s.names, s.hosts = nil, map[string]*storyHost{}
	for i := range count {
		s.names = append(s.names, string(rune('a'+i)))
	}
	for _, name := range s.names {
		n := &storyHost{name: name, hold: map[string]bool{}, fail: map[string]string{}}
		n.cfg = Config{VM: "g", Self: name, First: name == "a", AutoProtect: true, Strict: true, Fingerprint: "x"}
		for _, o := range s.names {
			if o != name {
				n.cfg.Peers = append(n.cfg.Peers, o)
			}
		}
		s.hosts[name] = n
	}
}

// end ends colod on the host.
func (n *storyHost) end() {
	if n.m != nil {
		n.last = Newest{Record: n.m.Record(), Witness: n.m.owner.Witness}
	}
	n.m, n.todo = nil, nil
}

// mate is the other host of the session.
func (s *story) mate(n *storyHost) *storyHost {
	return s.hosts[n.m.partner]
}

func (s *story) step(n *storyHost, ev Event) {
	if n.m == nil { // colod does not run there
		return
	}
	for _, a := range append(n.m.Step(Tick{Now: s.now}), n.m.Step(ev)...) {
		s.took(n, a)
	}
}

// took shows an action and keeps it to be answered.
func (s *story) took(n *storyHost, a Action) {
	switch a := a.(type) {
	case ReadRecord, Inherit:
	case CheckQEMU:
		if !a.Now {
			fmt.Fprintf(&s.out, "%s -> CheckQEMU\n", n.name)
		}
	case Send:
		s.checkCauseIsSent(a.Msg)
		if _, ok := a.Msg.(Status); ok {
			break
		}
		fmt.Fprintf(&s.out, "%s -> %s: %s\n", n.name, a.To, show(a.Msg))
	case Swap: // what is expected there is what everybody knows
		fmt.Fprintf(&s.out, "%s -> Swap %s\n", n.name, a.Next)
	case Moved:
		fmt.Fprintf(&s.out, "%s is %s (%s): %s\n", n.name, a.To, a.Role, a.Reason)
	default:
		fmt.Fprintf(&s.out, "%s -> %s\n", n.name, hideOp(show(a)))
	}
	n.todo = append(n.todo, a)
}

func hideOp(line string) string {
	var kept []string
	for f := range strings.SplitSeq(line, " ") {
		if !strings.HasPrefix(f, "Op=") {
			kept = append(kept, f)
		}
	}
	return strings.Join(kept, " ")
}

func actionName(a Action) string { return reflect.TypeOf(a).Name() }

// settle answers everything until nothing is left to be answered.
func (s *story) settle() {
	for range 10_000 {
		if !s.settleOne() {
			return
		}
	}
	s.t.Fatalf("does not settle:\n%s", s.out.String())
}

func (s *story) settleOne() bool {
	if len(s.mail) > 0 {
		m := s.mail[0]
		s.mail = s.mail[1:]
		if m.to.m == nil && m.to.outside && !s.cut {
			if _, ok := m.msg.(Prepare); ok {
				s.line("start " + m.to.name)
			}
		}
		if m.to.m != nil && !s.cut {
			s.step(m.to, Received{From: m.from.name, Msg: m.msg})
		}
		return true
	}
	for _, name := range s.names {
		n := s.hosts[name]
		for i, a := range n.todo {
			if n.hold[actionName(a)] {
				continue
			}
			n.todo = append(n.todo[:i:i], n.todo[i+1:]...)
			s.answer(n, a)
			return true
		}
	}
	for _, name := range s.names { // timers that have run out by now
		n := s.hosts[name]
		if n.m != nil && n.m.Deadline() != 0 && n.m.Deadline() <= max(s.now, 1) {
			for _, a := range n.m.Step(Tick{Now: max(s.now, 1)}) {
				s.took(n, a)
			}
			return true
		}
	}
	return false
}

func (s *story) answer(n *storyHost, a Action) {
	err := n.fail[actionName(a)]
	delete(n.fail, actionName(a))
	o := s.mate(n)
	switch a := a.(type) {
	case ReadRecord:
		if n.away {
			err = "the witness does not answer"
		}
		if !n.told {
			n.told = true
			s.step(n, n.images)
		}
		s.step(n, RecordRead{Op: a.Op, Record: s.recs[n.witness], Err: err, Witness: n.witness})
	case Swap:
		ev, rec := Swapped{Op: a.Op, Outcome: SwapWon, Err: err, Witness: n.witness}, s.recs[n.witness]
		switch {
		case err == "failed", n.away:
			ev.Outcome = SwapFailed
		case rec != a.Prev:
			ev.Outcome, ev.Record = SwapLost, rec
		default:
			s.recs[n.witness] = a.Next
			ev.Record = a.Next
			if err != "" {
				ev.Outcome, ev.Record = SwapUnknown, witness.Record{}
			}
		}
		s.step(n, ev)
	case FindQEMU:
		if n.found {
			n.qemu = a.Op
		}
		s.step(n, QEMUFound{Op: a.Op, Found: n.found, Paused: n.paused, Left: n.left, Outside: n.loose})
	case LaunchQEMU:
		was := n.loose
		if err == "" {
			n.qemu, n.found, n.runState, n.loose = a.Op, true, "", false
		}
		s.step(n, QEMULaunched{Op: a.Op, Err: err, Outside: was, Cause: n.launchCause})
	case EndQEMU:
		if err == "" {
			n.loose = n.loose || n.found && a.LetGo
		}
		n.found = false
		s.step(n, QEMUGone{Op: a.Op, Err: err})
	case CheckQEMU:
		s.step(n, QEMUChecked{Op: a.Op, Err: err, State: n.runState})
	case FreeQEMU:
		s.step(n, QEMUFreed{Op: a.Op, Err: err})
	case Copy:
		s.step(n, Copied{Session: a.Session, Err: err, Permanent: strings.Contains(err, "broken")})
	case Trigger:
		s.step(n, Triggered{N: a.N, Err: err})
		if err == "" && !n.hold["STOP"] && o != nil {
			s.step(o, VMStopped{QEMU: o.qemu})
			s.step(n, VMStopped{QEMU: n.qemu})
			s.step(o, VMResumed{QEMU: o.qemu})
			s.step(n, VMResumed{QEMU: n.qemu})
		}
	case Mute:
		s.step(n, Muted{Op: a.Op, Err: err})
	case Speak:
		s.step(n, Speaking{Op: a.Op, Err: err, IsUntouched: strings.Contains(err, "has not left COLO")})
	case Unbind:
		s.step(n, Unbound{Op: a.Op, Err: err})
	case Link:
		if err == "" && o != nil && o.m != nil {
			s.step(o, Linked{Session: a.Session})
		}
		s.step(n, Linked{Session: a.Session, Err: err})
	case FindMoment:
		s.step(n, Moment{})
	case Hold:
		s.step(n, Held{N: a.N, Err: err})
	case Cover:
		s.step(n, Covered{N: a.N, Err: err})
	case Send:
		s.mail = append(s.mail, mail{n, s.hosts[a.To], a.Msg})
	case Choose:
		ev := Chosen{Op: a.Op, Err: err}
		if err == "" && len(a.Ready) == 0 {
			ev.Err = "no other node"
			for _, name := range s.names {
				if s.hosts[name].outside {
					ev.Peer, ev.Err, ev.Reason = name, "", "a spare with room"
					s.step(n, PeerUp{Peer: name})
				}
			}
		} else if err == "" {
			ev.Peer = a.Ready[0]
			for _, name := range a.Ready {
				if !slices.Contains(a.Last, name) {
					ev.Peer = name
					break
				}
			}
		}
		s.step(n, ev)
	case PauseVM:
		s.step(n, VMPaused{Op: a.Op, Err: err})
		if err == "" {
			s.step(n, VMStopped{QEMU: n.qemu})
		}
	case ContVM:
		s.step(n, VMContinued{Op: a.Op, Err: err})
		if err == "" {
			n.runState = ""
			s.step(n, VMResumed{QEMU: n.qemu})
		}
	case ResetVM:
		s.step(n, VMReset{Op: a.Op, Err: err})
		if err == "" {
			s.step(n, GuestReset{QEMU: n.qemu, Reason: "host-qmp-system-reset"})
		}
	case StopSaving:
		s.step(n, Saving{})
	case Fence:
		s.step(n, FencedHost{Op: a.Op, Err: err})
	case Maintained:
		n.maint = &a
	case Inherit:
		if err == "" {
			n.heir = a.Generation
		}
		s.step(n, Noted{Op: a.Op, Err: err})
	}
}

func (s *story) host(name string) *storyHost {
	n := s.hosts[name]
	if n == nil {
		s.t.Fatalf("there is no node %q", name)
	}
	return n
}

func (s *story) line(text string) {
	f := strings.Fields(text)
	switch f[0] {
	case "start":
		n := s.host(f[1])
		n.end()
		n.boots++
		n.m = New(n.cfg)
		n.told = false
		s.step(n, Start{Boot: n.boots, Heir: n.heir, Last: n.last})
		if n.maint != nil {
			s.step(n, Ask{Op: OpMaintenance, On: n.maint.On, Why: n.maint.Why, Rev: n.maint.Rev})
		}
		for _, name := range s.names {
			if o := s.hosts[name]; o != n && o.m != nil && !s.cut {
				s.step(n, PeerUp{Peer: o.name})
				s.step(o, PeerUp{Peer: n.name})
			}
		}
	case "stop":
		s.host(f[1]).end()
	case "settle":
		s.settle()
	case "protected":
		for _, name := range s.names {
			s.line("start " + name)
		}
		s.settle()
		s.out.Reset()
	case "pass":
		d, err := time.ParseDuration(f[1])
		if err != nil {
			s.t.Fatal(err)
		}
		end := s.now + d
		for s.now < end {
			s.now = min(s.now+50*time.Millisecond, end)
			for _, name := range s.names {
				if n := s.hosts[name]; n.m != nil {
					for _, a := range n.m.Step(Tick{Now: s.now}) {
						s.took(n, a)
					}
				}
			}
			s.settle()
		}
	case "event":
		s.step(s.host(f[1]), s.parseEvent(s.host(f[1]), f[2], f[3:]))
	case "hold":
		s.host(f[1]).hold[f[2]] = true
	case "go":
		s.host(f[1]).hold = map[string]bool{}
	case "fail":
		s.host(f[1]).fail[f[2]] = strings.Join(f[3:], " ")
	case "outside":
		s.host(f[1]).outside = true
		for _, n := range s.hosts {
			n.cfg.Outside = true
			n.cfg.Peers = slices.DeleteFunc(n.cfg.Peers, func(p string) bool { return p == f[1] })
		}
	case "away":
		s.host(f[1]).away = true
	case "back":
		s.host(f[1]).away = false
	case "arbiter":
		s.host(f[1]).witness = f[2]
	case "inherit":
		s.recs[f[2]] = s.recs[f[1]]
	case "backup":
		s.saved = maps.Clone(s.recs)
	case "restore":
		s.recs = map[string]witness.Record{}
		maps.Copy(s.recs, s.saved)
	case "seed": // witness, primary, secondary
		s.recs[f[1]] = witness.Record{VM: "g", Generation: 2, Primary: f[2], Secondary: strings.Join(f[3:], "")}
	case "nodes":
		count, err := strconv.Atoi(f[1])
		if err != nil {
			s.t.Fatal(err)
		}
		s.setHosts(count)
	case "config":
		s.configure(s.host(f[1]), f[2:])
	case "cut":
		s.cut = true
		s.mail = nil
	case "heal":
		s.cut = false
		for _, name := range s.names {
			for _, other := range s.names {
				if n, o := s.hosts[name], s.hosts[other]; n != o && n.m != nil && o.m != nil {
					s.step(n, PeerUp{Peer: other})
				}
			}
		}
	case "lose":
		for _, name := range s.names {
			if name != f[1] && (len(f) < 3 || f[2] == name) {
				s.step(s.host(f[1]), PeerDown{Peer: name, Reason: "heartbeats missed"})
			}
		}
	case "vm":
		n := s.host(f[1])
		n.loose = f[2] == "loose"
		n.found, n.paused, n.left = f[2] != "none" && !n.loose, f[2] == "paused", f[2] == "left"
	case "images":
		n := s.host(f[1])
		n.told, n.images = false, Images{Restored: f[2] == "restored"}
		if f[2] != "good" {
			n.images.Lost = strings.Join(f[3:], " ")
		}
	case "halt":
		n := s.host(f[1])
		n.runState = f[2]
		s.step(n, VMStopped{QEMU: n.qemu})
	case "paused":
		for _, name := range s.names {
			if m := s.hosts[name].m; m != nil {
				fmt.Fprintf(&s.out, "%s: paused %v\n", name, m.Paused())
			}
		}
	case "held":
		for _, name := range s.names {
			if m := s.hosts[name].m; m != nil {
				on, why := m.Maintenance()
				fmt.Fprintf(&s.out, "%s: maintenance %v %q, held %q\n", name, on, why, m.Held())
			}
		}
	case "record":
		for _, name := range slices.Sorted(maps.Keys(s.recs)) {
			fmt.Fprintln(&s.out, strings.TrimSpace(name+" "+s.recs[name].String()))
		}
	case "state":
		for _, name := range s.names {
			if m := s.hosts[name].m; m != nil {
				fmt.Fprintf(&s.out, "%s: %s, %s: %s\n", name, m.State(), m.Role(), m.Reason())
			} else {
				fmt.Fprintf(&s.out, "%s: colod does not run\n", name)
			}
		}
	default:
		s.t.Fatalf("unknown command %q", text)
	}
}

// parseEvent makes an event from its name and its fields. QEMU's events come from the host's
// present QEMU unless their fields say otherwise.
func (s *story) parseEvent(n *storyHost, name string, args []string) Event {
	for _, proto := range []Event{
		QEMUDied{QEMU: n.qemu}, VMShutdown{QEMU: n.qemu}, VMStopped{QEMU: n.qemu}, VMResumed{QEMU: n.qemu}, COLOExit{QEMU: n.qemu},
		Diverged{}, MemoryChanged{}, LinkLost{Session: n.m.Session()}, Quit{}, Ask{ID: 1},
		VMSuspended{QEMU: n.qemu}, VMWoken{QEMU: n.qemu}, GuestReset{QEMU: n.qemu}, GuestCrashed{QEMU: n.qemu}, QEMUHung{QEMU: n.qemu}, HeldBack{QEMU: n.qemu}, QEMUMigration{QEMU: n.qemu}, Saving{}, CopyMoved{Session: n.m.Session()}, SecondaryDeaf{}, SharedStall{Session: n.m.Session()}, PeerUp{}, PeerDown{}, Network{}, Damaged{}, WitnessMoved{}, Reconfigured{},
	} {
		t := reflect.TypeOf(proto)
		if t.Name() != name {
			continue
		}
		v := reflect.New(t).Elem()
		v.Set(reflect.ValueOf(proto))
		s.fields(v, args)
		return v.Interface().(Event)
	}
	s.t.Fatalf("event %s cannot be written here", name)
	return nil
}

// configure sets fields of a host's configuration.
func (s *story) configure(n *storyHost, args []string) {
	s.fields(reflect.ValueOf(&n.cfg).Elem(), args)
}

// fields sets a struct's fields, each written name=value, with ~ for a space.
func (s *story) fields(v reflect.Value, args []string) {
	for _, arg := range args {
		k, val, _ := strings.Cut(arg, "=")
		field := v.FieldByName(k)
		if !field.IsValid() {
			s.t.Fatalf("%s has no field %s", v.Type().Name(), k)
		}
		switch field.Interface().(type) {
		case string, Op, CrashKind:
			field.SetString(strings.ReplaceAll(val, "~", " "))
		case bool:
			field.SetBool(val == "true")
		case Culprit:
			field.SetUint(uint64(map[string]Culprit{"disk": OtherDisk, "qemu": OtherQEMU}[val]))
		case time.Duration:
			d, err := time.ParseDuration(val)
			if err != nil {
				s.t.Fatal(err)
			}
			field.SetInt(int64(d))
		case int:
			x, err := strconv.Atoi(val)
			if err != nil {
				s.t.Fatal(err)
			}
			field.SetInt(int64(x))
		case uint64:
			x, err := strconv.ParseUint(val, 10, 64)
			if err != nil {
				s.t.Fatal(err)
			}
			field.SetUint(x)
		case Role:
			var r Role
			if err := r.UnmarshalText([]byte(val)); err != nil {
				s.t.Fatal(err)
			}
			field.SetUint(uint64(r))
		default:
			s.t.Fatalf("field %s of %s cannot be written here", k, v.Type().Name())
		}
	}
}

// TestScenarios runs the stories. -rewrite writes what comes out into the
// files; read the difference.
func TestScenarios(t *testing.T) {
	datadriven.Walk(t, "testdata/scenarios", func(t *testing.T, path string) {
		s := newStory(t)
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			s.t = t
			s.out.Reset()
			if d.Cmd != "do" {
				d.Fatalf(t, "unknown directive %s", d.Cmd)
			}
			for line := range strings.Lines(d.Input) {
				if line = strings.TrimSpace(line); line != "" {
					s.line(line)
				}
			}
			return s.out.String()
		})
	})
}
