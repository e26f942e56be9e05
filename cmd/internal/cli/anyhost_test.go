package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/deploy/lab/etcd"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// startThreeHosts starts the hosts a and b with their VM g, and host c, which has no copy of it. It
// is a spare unless it is among the VM's hosts.
func startThreeHosts(t *testing.T, hosts ...string) *consoleSite {
	need.Programs(t, "etcd")
	site := platformtest.NewSite(t)
	site.HostNames = hosts
	findPort := func() int {
		_, text, _ := net.SplitHostPort(platformtest.FreeAddr(t))
		port, _ := strconv.Atoi(text)
		return port
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	witness, err := etcd.Start(ctx, etcd.Config{
		Dir: filepath.Join(site.Dir, "etcd"), Authority: site.CA, Members: []etcd.Member{{Name: "m", ClientPort: findPort(), PeerPort: findPort()}},
	})
	must.OK(t, err)
	t.Cleanup(func() { must.OK(t, witness.Close()) })
	site.WitnessYAML = fmt.Sprintf("{etcd: {endpoints: [%q], timeout: 5s}}", witness.Endpoints()[0])
	site.VMYAML = ", screen: true"
	program, err := exec.LookPath("colod")
	must.OK(t, err)
	s := &consoleSite{Site: site, t: t, program: program, socket: map[string]string{}, stop: map[string]func(){}}
	s.start("a")
	s.start("b")
	s.await("a", isProtectedOn("a"))
	s.start("c")
	for _, host := range []string{"a", "b", "c"} {
		must.Come(t, "all links of host "+host, func() bool {
			site, err := (&cli{socket: s.socket[host]}).daemon().FetchOverview(t.Context())
			return err == nil && len(site.Hosts) == 3 && !slices.ContainsFunc(site.Hosts, func(h api.OverviewHost) bool { return h.Problem != "" })
		})
	}
	return s
}

// onThirdHost has a line for each command about a VM or another host, in the order in which they
// are typed. The VM of the tests has no disks, so the refusal for that shows that its host has
// answered.
var onThirdHost = []struct {
	line string
	code int
	want string
}{
	{"status g", exitOK, "protected"},
	{"status g --json", exitOK, `"role": "none"`},
	{"list", exitOK, "a,b"},
	{"show g", exitOK, "Primary:      a"},
	{"events g", exitOK, "protected"},
	{"console g --log", exitOK, "login:"},
	{"console --log", exitOK, "login:"},
	{"exec g --socket {socket} -- true", exitNoResult, "no port for the VM's guest agent"},
	{"checkpoint g", exitOK, "g runs on host a, protected by host b"},
	{"audit g", exitOK, "through host c"},
	{"protect g", exitOK, "protected by host b"},
	{"pause g", exitOK, "g is paused on host a"},
	{"resume g", exitOK, "g runs on host a"},
	{"reset g", exitOK, "g runs on host a"},
	{"crashes g", exitOK, "host a keeps no crash of g"},
	{"maintenance on g", exitOK, "takeovers are off"},
	{"maintenance off g", exitOK, "takeovers are on"},
	{"report list g", exitOK, "NUMBER"},
	{"report summary g", exitOK, "checkpoint"},
	{"report suggest g", exitOK, "colod has no proposal"},
	{"report show g 1", exitFailed, "no report"},
	{"report export g --format html", exitOK, "<html"},
	{"record g --for 10ms --output {dir}/recording", exitOK, "recording"},
	{"backup g {dir}/g.qcow2", exitFailed, "colod manages no disks"},
	{"clone g g2 --with b", exitFailed, "colod manages no disks"},
	{"backup list g", exitOK, "no backup of g"},
	{"restore g {dir}/none.qcow2 --check", exitFailed, "none.qcow2"},
	{"snapshot create g s1", exitFailed, "colod manages no disks"},
	{"snapshot list g", exitFailed, "colod manages no disks"},
	{"snapshot rollback g s1 --yes", exitFailed, "colod manages no disks"},
	{"snapshot clone g s1 {dir}/clone.qcow2", exitFailed, "colod manages no disks"},
	{"snapshot delete g s1 --yes", exitFailed, "colod manages no disks"},
	{"disk list g", exitOK, "DISK"},
	{"disk verify g", exitFailed, "no replicated disks"},
	{"disk repair g --yes", exitFailed, "no replicated disks"},
	{"disk resize g 2G", exitUsage, "g has no such disk"},
	{"disk choose g b --yes", exitFailed, "have not parted"},
	{"disk add g 1M", exitOK, "next start"},
	{"disk remove g --disk 0 --yes", exitOK, "disks[0]=(removed)"},
	{"network add g", exitOK, "networks[1].bridge=br0"},
	{"network remove g", exitOK, "networks[1]=(removed)"},
	{"set g grace=20s", exitOK, "vm.grace"},
	{"set g memory=96M --restart", exitOK, "g now runs on host a"},
	{"list", exitOK, "96M"},
	{"reboot g", exitOK, "g now runs on host a"},
	{"migrate g", exitOK, "g now runs on host b"},
	{"failover g", exitOK, "g now runs on host a"},
	{"host drain a", exitOK, "Moved away: g"},
	{"host resume a", exitOK, "Moved back: g"},
	{"shutdown g", exitOK, "g is stopped"},
	{"status g --json", exitOK, `"state": "stopped"`},
	{"delete g --keep-entry --yes", exitOK, "g is deleted"},
	{"start g --create", exitOK, "g now runs on host c"},
	{"migrate g a", exitOK, "g now runs on host a"},
	{"release g", exitOK, "released on a"},
}

// notOnThirdHost are the other commands with a VM among their arguments, and why the table lacks
// them.
var notOnThirdHost = map[string]string{
	"top": "TestTerminalOnThirdHost", "vnc": "TestTerminalOnThirdHost",
	"create": "makes a new VM", "import": "makes a new VM",
	"export": "reads this host's images", "config remove": "edits this host's file", "adopt": "takes a QEMU of this host",
}

// TestEveryCommandOnThirdHost types each command on a host of the VM that has no copy of it.
func TestEveryCommandOnThirdHost(t *testing.T) {
	need.Time(t)
	s, dir := startThreeHosts(t, "a", "b", "c"), t.TempDir()
	s.print("a", "login: ")
	for _, step := range onThirdHost {
		code, out, errs := runLine(t, s.socket["c"], strings.NewReplacer("{dir}", dir, "{socket}", s.socket["c"]).Replace(step.line))
		if said := out + errs; code != step.code || !strings.Contains(said, step.want) || strings.Contains(said, "has no VM") {
			t.Errorf("%s: exit status %d, %q; want %d and %q", step.line, code, said, step.code, step.want)
		}
	}
}

// TestEveryCommandOnSpare: a host that has no part in a VM shows it and changes its settings. For
// the rest it names the host on which the command works, and never denies the VM.
func TestEveryCommandOnSpare(t *testing.T) {
	need.Time(t)
	s, dir := startThreeHosts(t), t.TempDir()
	works := []string{"status", "list", "show", "events", "crashes", "backup list", "disk list", "disk add", "disk remove", "disk resize", "network", "set g grace=20s", "restore"}
	for _, step := range onThirdHost {
		code, out, errs := runLine(t, s.socket["c"], strings.NewReplacer("{dir}", dir, "{socket}", s.socket["c"]).Replace(step.line))
		said := out + errs
		isNamed := strings.Contains(said, "run the command on host a")
		if slices.ContainsFunc(works, func(command string) bool { return strings.HasPrefix(step.line, command) }) {
			isNamed = code == step.code
		}
		if !isNamed || strings.Contains(said, "has no VM") {
			t.Errorf("%s: exit status %d, %q", step.line, code, said)
		}
	}
	s.expect("c", "status g --json", exitOK, `"role": "none"`)
	if _, _, errs := runLine(t, s.socket["c"], "maintenance on"); !strings.Contains(errs, "nothing has changed") || strings.Contains(errs, "OFF") {
		t.Errorf("maintenance without a VM says %q", errs)
	}
}

// TestThirdHostTableIsComplete fails for a new command about a VM, until it is tried on a third
// host.
func TestThirdHostTableIsComplete(t *testing.T) {
	var visit func(cmd *cobra.Command)
	visit = func(cmd *cobra.Command) {
		name := strings.TrimPrefix(cmd.CommandPath(), "colod ")
		if cmd.Hidden || name == "lab" {
			return
		}
		isTried := notOnThirdHost[name] != ""
		for _, step := range onThirdHost {
			isTried = isTried || strings.HasPrefix(step.line, name+" ")
		}
		if strings.Contains(cmd.Use, "VM") && !isTried {
			t.Errorf("colod %s is not in onThirdHost", name)
		}
		for _, below := range cmd.Commands() {
			visit(below)
		}
	}
	visit(new(cli).rootCommand())
}

// TestTerminalOnThirdHost: a console, top and a screen work there, and the console follows a
// takeover.
func TestTerminalOnThirdHost(t *testing.T) {
	need.Time(t)
	s := startThreeHosts(t, "a", "b", "c")
	s.print("a", "login: ")
	o := startOnTerminal(t, 80, 24, nil, "console", "g", "--socket", s.socket["c"])
	o.await("login: ")
	o.write("root\r")
	o.await("root\r")
	s.expect("c", "failover g", exitOK, "g now runs on host b")
	s.print("b", "after the takeover")
	o.await("after the takeover")

	startOnTerminal(t, 120, 40, nil, "top", "g", "--socket", s.socket["c"]).await("protected")
	startOnTerminal(t, 120, 40, nil, "vnc", "g", "--unix", filepath.Join(s.Dir, "vnc"), "--socket", s.socket["c"]).await(filepath.Join(s.Dir, "vnc"))
}

// TestSpareWithoutTheVMsHosts: a VM whose hosts are off is not said to be unknown.
func TestSpareWithoutTheVMsHosts(t *testing.T) {
	need.Time(t)
	s := startThreeHosts(t)
	s.expect("c", "reset nobody", exitFailed, `host c has no VM "nobody"`)
	s.expect("a", "maintenance on g", exitOK, "") // so that c gets no copy
	s.stop["b"]()
	s.stop["a"]()
	must.Come(t, "the loss of both hosts", func() bool {
		_, out, _ := runLine(t, s.socket["c"], "status")
		return strings.Count(out, "unreachable") >= 2
	})
	for _, line := range []string{"reset g", "reboot g", "backup list g"} {
		s.expect("c", line, exitFailed, "host c reaches no host of VM g")
	}
}

func TestList(t *testing.T) {
	site := &api.Overview{}
	must.OK(t, json.Unmarshal([]byte(`{"guests": [
		{"status": {"pair": "db1", "state": "protected", "speaker": "c", "standby": "a", "verdict": {"code": "protected", "word": "protected, crashed"}},
			"machine": {"nodes": ["a", "b"], "memory": 4294967296, "smp": 2, "disks": [{"size": 21474836480}, {"size": 1073741824}],
				"cards": [{"ips": ["192.0.2.5", "fe80::1"]}, {"ips": ["2001:db8::5"]}]}},
		{"status": {"pair": "old", "state": "stopped", "verdict": {"code": "stopped", "word": "stopped"}}, "machine": {"nodes": ["a", "b"], "memory": 67108864, "smp": 1}},
		{"status": {"pair": "far", "state": "solo", "speaker": "d", "verdict": {"code": "unknown", "word": "unknown"}}}]}`), site))
	var all []listedVM
	for i := range site.Guests {
		all = append(all, summarizeVM(&site.Guests[i]))
	}
	var table strings.Builder
	must.OK(t, printList(&table, all))
	if want := `VM   STATE               HOSTS  MEMORY  CPUS  DISKS   ADDRESSES
db1  protected, crashed  c,a    4G      2     20G,1G  192.0.2.5,2001:db8::5
old  stopped             a,b    64M     1     -       -
far  unknown             d      -       -     -       -
`; table.String() != want {
		t.Errorf("got\n%swant\n%s", &table, want)
	}
	text, err := json.Marshal(all[0])
	must.OK(t, err)
	if want := `{"name":"db1","state":"protected","primary":"c","secondary":"a","hosts":["c","a"],"memory":4294967296,"processors":2,` +
		`"disks":[21474836480,1073741824],"addresses":["192.0.2.5","fe80::1","2001:db8::5"]}`; string(text) != want {
		t.Errorf("got %s, want %s", text, want)
	}
}
