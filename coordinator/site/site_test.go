package site

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/witness"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// fakeWitness is a fake witness in memory.
type fakeWitness struct {
	data       []byte
	away       bool
	loseAnswer bool   // the next swap happens, and its answer is lost
	beforeSwap func() // runs once
}

func (w *fakeWitness) ReadSite(context.Context) ([]byte, error) {
	if w.away {
		return nil, errors.New("away")
	}
	return w.data, nil
}

func (w *fakeWitness) SwapSite(_ context.Context, prev, next []byte) ([]byte, error) {
	if before := w.beforeSwap; before != nil {
		w.beforeSwap = nil
		before()
	}
	if bytes.Equal(prev, w.data) {
		w.data = next
	}
	if w.loseAnswer {
		w.loseAnswer = false
		return nil, witness.ErrUnknown
	}
	return w.data, nil
}

// testHost is a host with a disk, whose daemon can be restarted.
type testHost struct {
	*Keeper
	t         testing.TB
	w         *fakeWitness
	name, dir string
	text      string // of its file, after the host's own keys
}

const entry = `pairs:
  - name: g
    nodes: [{name: a, address: "192.0.2.1:7420"}, {name: b, address: "192.0.2.2:7420"}]
    network: {bridge: lo, tap: vm0, mac: "52:54:00:12:34:56"}
    disks: [{path: /srv/NODE/g.qcow2, size: 8G}]
    vm: {memory: 1G}
`

func (h *testHost) formatFile() []byte {
	return fmt.Appendf(nil, `node: %s
listen: 192.0.2.%d:7420
tls: {ca: ca.pem, cert: node.pem, key: node.key}
state_dir: %s
arbiter: {etcd: {endpoints: ["https://192.0.2.9:2379"]}}
spare: {bridge: lo}
%s`, h.name, h.name[0]-'a'+1, h.dir, strings.ReplaceAll(h.text, "NODE", h.name))
}

func (h *testHost) readFile() *config.Config {
	h.t.Helper()
	c, err := config.Parse(filepath.Join(h.dir, "colod.yaml"), h.formatFile())
	must.OK(h.t, err)
	return c
}

func (h *testHost) boot() {
	h.t.Helper()
	var err error
	h.Keeper, err = Open(h.readFile())
	must.OK(h.t, err)
}

func (h *testHost) commit(e Edit) error { return h.Commit(h.t.Context(), h.w, time.Minute, e) }

func (h *testHost) set(q api.SiteChange) error {
	return h.commit(Edit{By: "root", Do: func(host *Host, c *Change) error {
		_, err := host.Apply(c, &q, true)
		return err
	}})
}

func (h *testHost) view() *View {
	host, own := h.Look()
	return host.Resolve(own.Description)
}

func meet(a, b *testHost) {
	_, x := a.Look()
	_, y := b.Look()
	a.Learn(y)
	b.Learn(x)
}

// testSite is two hosts that have met.
type testSite struct {
	w    *fakeWitness
	a, b *testHost
}

func newSite(t testing.TB) *testSite {
	s := &testSite{w: &fakeWitness{}}
	s.a, s.b = s.newHost(t, "a", entry), s.newHost(t, "b", entry)
	s.settle()
	return s
}

func (s *testSite) newHost(t testing.TB, name, text string) *testHost {
	h := &testHost{t: t, w: s.w, name: name, dir: t.TempDir(), text: text}
	h.boot()
	return h
}

func (s *testSite) settle() {
	meet(s.a, s.b)
	for _, h := range []*testHost{s.a, s.b, s.a} {
		must.OK(h.t, h.commit(Edit{}))
	}
}

// do carries out a step such as "a set mode=epoch" or "b reload 1G|2G", where the edit replaces
// text.
func (s *testSite) do(step string) error {
	words := strings.SplitN(step+" ", " ", 3)
	h, rest := map[string]*testHost{"a": s.a, "b": s.b}[words[0]], strings.TrimSpace(words[2])
	defer s.settle()
	key, value, _ := strings.Cut(rest, "=")
	q := api.SiteChange{Pair: "g"}
	if site, is := strings.CutPrefix(key, "/"); is {
		q.Pair, key = "", site
	}
	switch words[1] {
	case "set":
		q.Set = map[string]string{key: value}
	case "append":
		q.Append = map[string]string{key: value}
	case "unset":
		q.Unset = []string{key}
	case "add":
		q.AddDisk = rest
	case "take":
		number, _ := strconv.Atoi(rest)
		q.RemoveDisk = &number
	case "once":
		q.Set, q.Once = map[string]string{key: value}, true
	case "plug":
		q.AddCard = map[string]string{}
		if key != "" {
			q.AddCard[key] = value
		}
	case "unplug":
		number, _ := strconv.Atoi(rest)
		q.RemoveCard = &number
	case "create": // as colod protect does
		old, now, _ := strings.Cut(rest, "|")
		text, other := strings.Replace(entry, old, now, 1), map[string]string{"a": "b", "b": "a"}[h.name]
		p, err := config.CheckPair("entry", []byte(strings.NewReplacer("pairs:\n  - ", "    ", "NODE", other).Replace(text)))
		if err == nil {
			err = h.commit(Edit{Do: func(_ *Host, c *Change) error { return c.Give(other, p) }})
		}
		h.text = text
		return errors.Join(err, h.commit(Edit{File: h.readFile(), Do: func(_ *Host, c *Change) error { c.LiftRemoval(h.name, "g"); return nil }}))
	case "start":
		return h.commit(Edit{Do: func(_ *Host, c *Change) error { c.StartPending("g"); return nil }})
	case "remove":
		return h.commit(Edit{Do: func(_ *Host, c *Change) error { return c.Remove("g", false, nil) }})
	case "replace":
		*h = *s.newHost(h.t, h.name, "pairs: []\n")
		return nil
	case "save":
		h.text = "pairs:\n" + config.FormatEntry(h.readFile().OmitDerived(h.view().Config.Pairs[0]))
		return h.commit(Edit{File: h.readFile(), Share: true})
	case "reload", "restart":
		old, now, _ := strings.Cut(rest, "|")
		if h.text = strings.Replace(h.text, old, strings.ReplaceAll(now, `\n`, "\n"), 1); words[1] == "reload" {
			return h.commit(Edit{File: h.readFile(), Share: true})
		}
		h.boot()
		return nil
	}
	return h.set(q)
}

// describe returns what a host runs for these keys, what is pending, and its conflicts.
func (h *testHost) describe(keys string) string {
	v := h.view()
	values := v.Config.ListValues()
	words := []string{}
	if len(v.Config.Pairs) > 0 {
		maps.Copy(values, v.Config.Pairs[0].ListValues())
	}
	for key := range strings.FieldsSeq(keys) {
		value, has := values[key]
		if isDiskPath(key) && has {
			value = filepath.Dir(value)
		} else if !has {
			value = "-"
		}
		words = append(words, value)
	}
	for _, waits := range v.Pending["g"] {
		key, _, _ := strings.Cut(waits, "=")
		words = append(words, "pending:"+key)
	}
	for _, c := range v.Conflicts {
		words = append(words, "conflict:"+c.Key)
	}
	for _, err := range v.Problems {
		words = append(words, "problem:"+err.Error())
	}
	return strings.Join(words, " ")
}

func TestStories(t *testing.T) {
	need.Time(t)
	need.Turn(t)
	const (
		epoch         = `reload vm:|mode: epoch\n    vm:`
		percent, slow = "checkpoint.max_slowdown_percent", `reload vm:|checkpoint: {max_slowdown_percent: 20}\n    vm:`
		mail          = `pairs:|notify: {mail: {to: [x@example.org]}}\npairs:`
		twoDisks      = `8G}]|8G}, {path: /srv/NODE/own.qcow2, size: 1G}]`
	)
	for _, c := range []struct {
		name, steps, keys string
		a, b              string // b = "": the same
		settings          int
	}{
		{"a setting reaches both", "a set mode=epoch", "mode", "epoch", "", 1},
		{"back to the files", "a set mode=epoch; b set mode=lockstep", "mode", "lockstep", "", 0},
		{"unset", "a set mode=epoch; b unset mode", "mode", "lockstep", "", 0},
		{"the machine waits", "a set memory=2048M", "vm.memory", "1G pending:vm.memory", "", 1},
		{"until the start", "a set memory=2048M; b start", "vm.memory", "2G", "", 1},
		{"a pending value is taken back", "a set memory=2G; a set memory=1G", "vm.memory", "1G", "", 0},
		{"unset waits too", "a set memory=2G; a start; a unset memory", "vm.memory", "2G pending:vm.memory", "", 2},
		{"a reload reaches both", "a " + epoch, "mode", "epoch", "", 1},
		{"the files agree again", "a " + epoch + "; b " + epoch, "mode", "epoch", "", 0},
		{"a second edit follows the first", "a " + slow + "; a reload 20}|30}", percent, "30", "", 1},
		{"also by a restart", "a " + slow + "; a restart 20}|30}", percent, "30", "", 1},
		{"a restart stays on its host", `a restart vm:|mode: epoch\n    vm:`, "mode", "epoch", "lockstep", 0},
		{"a third value is not overwritten", `b restart vm:|checkpoint: {max_slowdown_percent: 30}\n    vm:; a ` + slow, percent, "20", "30", 0},
		{"a host's own key stays there", "a reload bridge: lo|bridge: br1", "network.bridge", "br1", "lo", 0},
		{"an edited machine waits", "a reload 1G|2G; b reload 1G|2G", "vm.memory", "1G pending:vm.memory", "", 2},
		{"and is the files' after the start", "a reload 1G|2G; b reload 1G|2G; a start", "vm.memory", "2G", "", 0},
		{"a file catches up with a pending value", "a set memory=2G; b reload 1G|2G", "vm.memory", "1G pending:vm.memory", "", 2},
		{"a conflict", "b set checkpoint.max_slowdown_percent=30; a " + slow, percent, "30 conflict:" + percent, "30", 1},
		{"a conflict by a restart", "b set memory=2G; a restart 1G|3G", "vm.memory", "1G pending:vm.memory conflict:vm.memory", "1G pending:vm.memory", 1},
		{"the edit is undone", "b set checkpoint.max_slowdown_percent=30; a " + slow + "; a reload 20}|10}", percent, "30", "", 1},
		{"the file wins", "b set checkpoint.max_slowdown_percent=30; a " + slow + "; a unset " + percent, percent, "20", "", 1},
		{"a disk waits", "a add 5G", "disks[1].size", "- pending:disks[1].path pending:disks[1].size", "", 2},
		{"a disk is beside each host's first", "a add 5G; a start", "disks[1].size disks[1].path", "5G /srv/a", "5G /srv/b", 2},
		{"a pending disk is taken back", "a add 5G; a unset disks[1]", "disks[1].size", "-", "", 0},
		{"a pending disk may shrink", "a add 5G; a set disks[1].size=1G; a start", "disks[1].size", "1G", "", 2},
		{"a size is unset", "a set size=9G; a unset disks[0].size", "disks[0].size", "8G", "", 0},
		{"a pending disk is removed", "a add 5G; b take 1", "disks[1].size", "-", "", 0},
		{"a removal waits", "a add 5G; a start; b take 1", "disks[1].size", "5G pending:disks[1].path", "", 3},
		{"a removal is taken back", "a add 5G; a start; b take 1; a unset disks[1]", "disks[1].size", "5G", "", 2},
		{"an added disk is removed", "a add 5G; a start; b take 1; a start", "disks[1].size", "-", "", 0},
		{"two are removed", "a add 5G; a add 6G; a start; b take 2; b take 1; a start", "disks[0].size disks[1].size", "8G -", "", 0},
		{"a disk is replaced", "a add 5G; a start; b take 1; b add 1G; a start", "disks[1].size", "1G", "", 2},
		{"its replacement is removed", "a add 5G; a start; b take 1; b add 1G; a take 1; a start", "disks[1].size", "-", "", 0},
		{"a disk of the files is removed", "a reload " + twoDisks + "; b reload " + twoDisks + "; a take 1; a start", "disks[1].size", "-", "", 1},
		{"one file has dropped it", "a add 5G; a start; a save; b save; a take 1; a start; a save", "disks[1].size", "-", "", 1},
		{"its place is free again", "a add 5G; a start; a save; b save; a take 1; a start; a save; b save; a add 1G; a start", "disks[1].size", "1G", "", 2},
		{"another disk at its place", "a reload " + twoDisks + "; b reload " + twoDisks + "; a take 1; a start; b restart own.qcow2|new.qcow2", "disks[1].size", "-", "- conflict:disks[1].path", 1},
		{"one file has the disk", "a add 5G; a start; a save", "disks[1].size", "5G", "", 2},
		{"all files have it", "a add 5G; a start; a set disks[1].size=6G; a save; b save", "disks[1].size", "6G", "", 0},
		{"two disks for one place", "a add 5G; a start; b restart " + twoDisks, "disks[1].size", "5G", "5G conflict:disks[1].path conflict:disks[1].size", 2},
		{"a size must not reach another disk", "a set size=9G; b restart g.qcow2|other.qcow2", "disks[0].size", "9G", "9G conflict:disks[0].path", 1},
		{"an added disk keeps its place", "a reload " + twoDisks + "; b reload " + twoDisks + "; a add 5G; a start; b restart , {path: /srv/NODE/own.qcow2, size: 1G}|",
			"disks[2].size", "5G", "5G conflict:disks[2].path", 2},
		{"a removal outlasts a conflict", "b set checkpoint.max_slowdown_percent=30; a " + slow + "; a remove", "name", "-", "", 0},
		{"a disk behind a setting", "a set size=9G; b reload " + twoDisks, "disks[0].size disks[1].size", "9G -", "9G 1G", 1},
		{"lists", "a append tolerances={name: d, port: 80, header: Date}; b append tolerances=[{name: d, header: Date, port: 80}, {name: e, port: 81, header: Date}]",
			"tolerances", `[{"header":"Date","name":"d","port":80},{"header":"Date","name":"e","port":81}]`, "", 1},
		{"text stays text", "a set /mail.to=a+b@example.org; a set /mail.from=c#d@example.org", "notify.mail.to notify.mail.from", `["a+b@example.org"] c#d@example.org`, "", 2},
		{"a host without notify follows", "a restart " + mail, "notify.mail.to", `["x@example.org"]`, "", 0},
		{"mail is switched off", "a restart " + mail + "; b set /mail.to=", "notify.mail.to", "", "", 1},
		{"a new host catches up", "a restart " + mail + "; a add 5G; a start; b replace", "disks[1].path notify.mail.to", `/srv/a ["x@example.org"]`, `/srv/b ["x@example.org"]`, 2},
		{"an entry that was taken out does not return", "b restart " + entry + "|pairs: []", "name", "g", "-", 0},
		{"a removed guest", "a set mode=epoch; b remove; a restart |", "name", "-", "", 0},
		{"not on a new host either", "a remove; b replace", "name", "-", "", 0},
		{"a given entry", "a remove; b reload " + entry + "|pairs: []; a create 1G|2G", "vm.memory", "2G", "", 0},
		{"it gets settings", "a remove; a reload " + entry + "|pairs: []; b create 1G|2G; b set agent=true; a start; a restart |", "vm.agent", "true", "", 1},
		{"it replaces a leftover", "a remove; a create 34:56|34:57; b restart |", "network.mac", "52:54:00:12:34:57", "", 0},
		{"also with its MAC address", "a remove; a create 1G|2G; b restart |", "vm.memory", "2G", "", 0},
		{"which is then saved and edited", "a remove; a create 1G|2G; b save; b reload 2G|3G; a start", "vm.memory", "3G", "", 1},
		{"a saved entry is a leftover too", "a remove; a create 34:56|34:57; b save; a remove; a create 34:56|34:58", "network.mac", "52:54:00:12:34:58", "", 0},
		{"an edit does not revive old images", "a remove; a create g.qcow2|g-2.qcow2; b reload 1G|3G", "vm.memory", "1G", "", 0},
		{"the leftover stays removed", "a remove; a create 34:56|34:57; a remove; b restart |", "name", "-", "", 0},
		{"also behind a third VM", "a remove; a create 34:56|34:57; a remove; a create 34:56|34:58; b restart |", "network.mac", "52:54:00:12:34:58", "", 0},
		{"the leftover is taken out", "a remove; a create 34:56|34:57; b reload " + entry + "|pairs: []", "network.mac", "52:54:00:12:34:57", "", 0},
		{"a given entry is saved", "a remove; a create 34:56|34:57; b save; b reload 1G|2G; a start", "network.mac vm.memory", "52:54:00:12:34:57 2G", "", 1},
		{"a given entry is guarded", "a remove; a create {memory|{kernel: /etc/passwd, memory", "name", "g",
			`- problem:this host cannot use its entry in the site's description: vm.kernel: "/etc/passwd" is not for VMs on this host: move the file to /var/lib/colod-images`, 0},
		{"for one start", "a once boot_cd=true; b start", "vm.boot_cd", "true pending:vm.boot_cd", "", 2},
		{"and not for the next", "a once boot_cd=true; a once boot_cd=true; b start; a start", "vm.boot_cd", "false", "", 0},
		{"twice for one start", "a once memory=2G; a start; a once memory=2G; a start", "vm.memory", "2G pending:vm.memory", "", 2},
		{"for good after all", "a once memory=2G; b set memory=2G; a start; a start", "vm.memory", "2G", "", 1},
		{"a card", "a plug; b start", "networks[1].bridge networks[1].pci", "lo 10.0", "", 5},
		{"two cards", "a plug; b plug; a set networks[2].mtu=1400; b start", "networks[2].pci networks[2].mtu", "11.0 1400", "", 11},
		{"a card stays in the VM's network", "a set vlan=7; a set isolated=true; a plug; b start", "networks[1].vlan networks[1].isolated", "7 true", "", 9},
		{"also if its bridge is named", "a set vlan=[7, 9]; a plug bridge=lo; b start", "networks[1].vlan", "[7, 9]", "", 7},
		{"a card in another VLAN", "a set vlan=7; a set isolated=true; a plug vlan=8; b start", "networks[1].vlan networks[1].isolated", "8 true", "", 9},
		{"a card without a VLAN", "a set vlan=7; a plug vlan=; b start", "networks[1].vlan network.vlan", " 7", "", 7},
		{"a card on another bridge", "a set isolated=true; a plug bridge=colod-test; b start", "networks[1].isolated", "false", "", 6},
		{"a pending card is removed", "a plug; b unplug 1", "networks[1].bridge", "-", "", 0},
		{"a card's removal waits", "a plug; a start; b unplug 1", "networks[1].bridge", "lo pending:networks[1].tap", "", 6},
		{"the last card needs no number", "a plug; a start; b unplug -1; a start", "networks[1].bridge", "-", "", 0},
		{"it is taken back", "a plug; a start; b unplug 1; a unset networks[1]", "networks[1].bridge", "lo", "", 5},
		{"an added card is removed", "a plug; a start; b unplug 1; a start", "networks[1].bridge", "-", "", 0},
		{"all files have the card", "a plug; a start; a save; b save", "networks[1].bridge", "lo", "", 0},
		{"a card of the files is removed", "a plug; a start; a save; b save; a unplug 1; b start", "network.tap networks[1].bridge", "vm0 -", "", 1},
		{"a new guest of that name", "a remove; a reload 34:56|34:57", "name", "g", "-", 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t)
			for step := range strings.SplitSeq(c.steps, "; ") {
				if err := s.do(step); err != nil {
					t.Fatalf("%s: %v", step, err)
				}
			}
			if c.b == "" {
				c.b = c.a
			}
			_, own := s.a.Look()
			if a, b, all := s.a.describe(c.keys), s.b.describe(c.keys), own.Description.ListSettings(); a != c.a || b != c.b || len(all) != c.settings {
				t.Errorf("a has %q, want %q\nb has %q, want %q\nsettings %+v, want %d", a, c.a, b, c.b, all, c.settings)
			}
		})
	}
}

func TestRefusals(t *testing.T) {
	s := newSite(t)
	for step, want := range map[string]string{
		"a set memroy=2G":                     "did you mean memory?",
		"a set memory=2":                      "vm.memory: \"2\" is not a size",
		"a set memory=1M":                     "vm.memory: 1M is out of range",
		"a set /memory=2G":                    "write its name first",
		"a set mode=fast":                     "write one of lockstep",
		"a set hold=1s":                       "hold.max, hold.min",
		"a set hold.min=1s":                   "hold.max: 200ms is less than hold.min",
		"a take 0":                            "boots from disk 0",
		"a unplug 0":                          "needs one network card",
		"a unplug -1":                         "needs one network card",
		"a unplug 1":                          "has no network card 1",
		"a once mode=epoch":                   "only with keys that wait",
		"a take 1":                            "has no disk 1",
		"a unset disks[0].size":               "has no setting",
		"a set disks[3].size=1G":              "there is no key",
		"a set vm.qemu=/tmp/x":                "each host's own",
		"a set disks[0].path=/etc/passwd":     "each host's own",
		"a set fencing.command=/bin/true":     "each host's own",
		"a set /notify.command=/bin/true":     "each host's own",
		"a set /tls.key=/tmp/x":               "each host's own",
		"a set /backup.to=/mnt/../etc/cron.d": "belongs to the system",
		"a set /backup.to=backup":             "not an absolute path",
		"a set /mail.server=m.example.org:25": "notify.mail.to",
		"a set /api.listen=192.0.2.1:7443":    "leave the address out",
		"a set /api.tokens.x=operate 12\nb":   "this is no token",
		"a append mode=epoch":                 "write = in place of +=",
		"a append tolerances={name: x":        "this is not YAML",
		"a unset mode":                        "has no setting",
		"a unset disks[0]":                    "no pending disk",
		"a add 5":                             "is not a size",
	} {
		before := s.a.Digest()
		if err := s.do(step); !errors.As(err, new(Refusal)) || !strings.Contains(err.Error(), want) || s.a.Digest() != before {
			t.Errorf("%s: %v, want %q and no change", step, err, want)
		}
	}
}

// TestRemoteClients may neither choose QEMU's arguments nor send a password elsewhere.
func TestRemoteClients(t *testing.T) {
	s := newSite(t)
	must.OK(t, s.a.set(api.SiteChange{Set: map[string]string{"mail.to": "x@example.org", "mail.server": "m.example.org:587", "mail.user": "x", "password_file": "secret"}}))
	for want, q := range map[string]api.SiteChange{
		"only on a host itself": {Pair: "g", Set: map[string]string{"args": "-S"}},
		"unset only on a host":  {Unset: []string{"password_file"}, Set: map[string]string{"mail.server": "other.example.org:587"}},
		"give both together":    {Set: map[string]string{"mail.server": "other.example.org:587"}},
	} {
		h, own := s.a.Look()
		if _, err := h.Apply(BeginChange(own.Description, Entry{Revision: 99}), &q, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", q, err, want)
		}
	}
	s.settle()
	v := s.b.view()
	if _, err := v.WriteFiles(); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(v.Config.Notify.Mail.PasswordFile); string(got) != "secret" {
		t.Errorf("the other host's password: %q, %v", got, err)
	}
	_, own := s.b.Look()
	if shown := fmt.Sprint(own.Description.ListSettings()); strings.Contains(shown, "secret") {
		t.Errorf("the password is shown: %s", shown)
	}
}

// TestOtherHostsChooseNoProgram: a host checks the description itself, whoever has written it.
func TestOtherHostsChooseNoProgram(t *testing.T) {
	for key, value := range map[string]string{
		"g/vm.qemu": "/tmp/x", "g/vm.env": `{"LD_PRELOAD":"/tmp/x"}`, "g/vm.reach": `["everything"]`, "g/fencing.command": `["/tmp/x"]`,
		"g/vm.args": `["-plugin","/tmp/x"]`, "g/cdroms": `["/etc/colod/node.key"]`, "g/vm.kernel": "/etc/shadow", "g/vm.machine": "pc,kernel=/etc/shadow",
		"g/disks[0].path": "g-disk0.qcow2", "g/disks[1].path": "g-disk/../../x.qcow2", "/notify.command": `["/tmp/x"]`, "/fencing.command": `["/tmp/x"]`, "/spare.qemu": "/tmp/x",
	} {
		h := newSite(t).a
		before := h.view().Config
		h.Learn(Shared{Description: Description{active + "/" + key: {Value: value, Revision: 99}}})
		if v := h.view(); len(v.Problems) != 1 || !maps.Equal(v.Config.ListValues(), before.ListValues()) || !maps.Equal(v.Config.Pairs[0].ListValues(), before.Pairs[0].ListValues()) {
			t.Errorf("%s=%s: problems %v, runs %+v", key, value, v.Problems, v.Config)
		}
	}
}

// TestWitnessNeitherReadsNorWrites: it sees no value, and what it makes up or repeats is not used.
func TestWitnessNeitherReadsNorWrites(t *testing.T) {
	s := newSite(t)
	old := s.w.data
	must.OK(t, s.do("a set mode=epoch"))
	var e envelope
	must.OK(t, json.Unmarshal(s.w.data, &e))
	for name, sealed := range e.Sealed {
		if unpack(sealed, new(Description)) == nil || bytes.Contains(sealed, []byte("epoch")) {
			t.Error("the witness can read the description")
		}
		e.Sealed[name], _ = pack(Description{"set/g/mode": {Value: "adaptive", Revision: 99}})
	}
	forged, _ := json.Marshal(e)
	for _, data := range [][]byte{old, forged, nil, []byte("{")} {
		s.w.data = data
		s.settle()
		_, own := s.b.Look()
		if held, _ := openEnvelope(s.w.data, own.Keys); s.b.describe("mode") != "epoch" || !Equal(held, own.Description) {
			t.Errorf("after %q: %s, and the witness has %v", data, s.b.describe("mode"), held)
		}
	}
}

// TestStrangersShareAWitness: hosts that never meet keep each other's descriptions, and come to
// rest.
func TestStrangersShareAWitness(t *testing.T) {
	s := newSite(t)
	c := s.newHost(t, "c", "pairs: []\n")
	must.OK(t, c.set(api.SiteChange{Set: map[string]string{"backup.to": "/mnt/c"}}))
	must.OK(t, s.do("a set mode=epoch"))
	before := s.w.data
	must.OK(t, c.commit(Edit{}))
	if s.settle(); !bytes.Equal(before, s.w.data) || s.a.describe("backup.to") != "" || c.describe("backup.to") != "/mnt/c" {
		t.Errorf("a has %q and c %q, or the witness is written again", s.a.describe("backup.to"), c.describe("backup.to"))
	}
}

// TestNoConfirmedChangeIsLost compares with a list of what was confirmed, under races, lost
// answers, restarts, and a witness that is away or loses its data.
func TestNoConfirmedChangeIsLost(t *testing.T) {
	need.Time(t)
	need.Turn(t)
	for seed := range uint64(12) {
		r, s := rand.New(rand.NewPCG(seed, 0)), newSite(t)
		hosts := []*testHost{s.a, s.b}
		var confirmed, unknown []string
		number := 0
		add := func(h *testHost) {
			number++
			name := fmt.Sprint("t", number)
			switch err := h.set(api.SiteChange{Pair: "g", Append: map[string]string{"tolerances": fmt.Sprintf("{name: %s, port: %d, header: Date}", name, number)}}); {
			case err == nil:
				confirmed = append(confirmed, name)
			case witness.Unknown(err):
				unknown = append(unknown, name)
			case !s.w.away:
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		for range 20 {
			i := r.IntN(2)
			switch r.IntN(8) {
			case 0:
				hosts[i].boot()
			case 1:
				s.w.away = !s.w.away
			case 2: // a witness is replaced only while the hosts are connected
				meet(s.a, s.b)
				s.w.data = nil
			case 3:
				s.w.loseAnswer = true
			case 4:
				s.w.beforeSwap = func() { add(hosts[1-i]) }
				add(hosts[i])
				s.w.beforeSwap = nil
			default:
				add(hosts[i])
			}
		}
		s.w.away, s.w.loseAnswer = false, false
		s.settle()
		var got []string
		for _, rule := range s.b.view().Config.Pairs[0].Tolerances {
			if !slices.Contains(unknown, rule.Name) {
				got = append(got, rule.Name)
			}
		}
		if !slices.Equal(got, confirmed) || s.a.Digest() != s.b.Digest() {
			t.Errorf("seed %d: confirmed %v, kept %v; digests %s and %s", seed, confirmed, got, s.a.Digest(), s.b.Digest())
		}
	}
}

// FuzzSet: a value is refused, or gives an entry that a file could have too.
func FuzzSet(f *testing.F) {
	for _, seed := range [][2]string{{"memory", "4G"}, {"vlan", "[1, 2-3]"}, {"tolerances", "{name: a, port: 1, header: X}"}, {"cpu", "a: b\n#"}, {"disks[0].size", "9G"}} {
		f.Add(seed[0], seed[1])
	}
	h, own := newSite(f).a.Look()
	f.Fuzz(func(t *testing.T, key, value string) {
		c := BeginChange(own.Description, Entry{Revision: 99})
		if _, err := h.Apply(c, &api.SiteChange{Pair: "g", Set: map[string]string{key: value}}, true); err != nil {
			return
		}
		c.StartPending("g")
		if p := h.Resolve(c.Description).Config.Pairs[0]; len(p.FindProblems()) > 0 {
			t.Errorf("%s=%q is accepted: %v", key, value, p.FindProblems())
		}
	})
}

// TestOnlyTheLastDiskIsRemoved, and its place stays taken while a file lists it.
func TestOnlyTheLastDiskIsRemoved(t *testing.T) {
	s := newSite(t)
	for _, c := range [][2]string{
		{"a add 5G"}, {"a start"}, {"a save"}, {"a take 0", "only the last disk"}, {"a unset disks[1]", "colod disk remove g --disk 1"}, {"a take 1"},
		{"a add 1G", "colod set g --restart, and then colod config save"}, {"a start"}, {"a add 1G", "first run colod config save"}, {"a save"}, {"b save"}, {"a add 1G"},
	} {
		if err := s.do(c[0]); (err == nil) != (c[1] == "") || !strings.Contains(fmt.Sprint(err), c[1]) {
			t.Fatalf("%s: %v, want %q", c[0], err, c[1])
		}
	}
}

// TestLaterChangeWins: after the witness was restored, the history with more changes is not the
// newer one.
func TestLaterChangeWins(t *testing.T) {
	s := newSite(t)
	backup := s.w.data
	for keep := range 20 { // b is off
		must.OK(t, s.a.set(api.SiteChange{Set: map[string]string{"backup.to": "/mnt/old", "backup.keep": strconv.Itoa(keep + 1)}}))
	}
	s.w.data = backup // a is off, and b is back
	must.OK(t, s.b.set(api.SiteChange{Set: map[string]string{"backup.keep": "30"}}))
	s.settle()
	for _, h := range []*testHost{s.a, s.b} {
		if got := h.describe("backup.to backup.keep"); got != "/mnt/old 30" {
			t.Errorf("%s has %s", h.name, got)
		}
	}
}

// TestClocksDoNotOrderOneHistory: a host whose clock is wrong, or was, still replaces what it
// knows.
func TestClocksDoNotOrderOneHistory(t *testing.T) {
	var last uint64
	for _, year := range []int{2027, 1970, 9999, 2027} {
		next := makeRevision(last, time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC))
		if next <= last || next > maxRevision {
			t.Errorf("in %d revision %d follows %d", year, next, last)
		}
		last = next
	}
}

// A stored setting with the mode adaptive means lockstep, and keeps its bytes.
func TestStoredModeAdaptive(t *testing.T) {
	s := newSite(t)
	s.a.text += "    mode: epoch\n"
	must.OK(t, s.a.commit(Edit{File: s.a.readFile()}))
	must.OK(t, s.b.commit(Edit{Do: func(_ *Host, c *Change) error {
		c.put(active, "g", "mode", "adaptive")
		return nil
	}}))
	must.OK(t, s.a.commit(Edit{}))
	for _, h := range []*testHost{s.a, s.b} {
		if v := h.view(); v.Config.Pairs[0].Mode != "lockstep" || len(v.Problems) > 0 || len(v.Conflicts) > 0 {
			t.Errorf("host %s has the mode %s: %v, %v", h.name, v.Config.Pairs[0].Mode, v.Problems, v.Conflicts)
		}
		if got := h.Description()["set/g/mode"].Value; got != "adaptive" {
			t.Errorf("host %s stores %q", h.name, got)
		}
		if all := h.Description().ListSettings(); len(all) != 1 || all[0].Value != "lockstep" {
			t.Errorf("host %s lists %+v", h.name, all)
		}
	}
}
