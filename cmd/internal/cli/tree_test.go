package cli

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"

	"colod/cmd/internal/cli/clitest"
	"colod/coordinator/api"
)

// runAlone runs a command line that needs no daemon.
func runAlone(t *testing.T, line string) (code int, stdout, stderr string) {
	var out, errOut strings.Builder
	code = execute(t.Context(), "1.2.3", strings.Fields(line), &out, &errOut)
	return code, out.String(), errOut.String()
}

var listedCommand = regexp.MustCompile(`(?m)^  ([a-z-]+) +[A-Z]`)

func listCommands(t *testing.T, line string) (names []string) {
	_, help, _ := runAlone(t, line)
	for _, m := range listedCommand.FindAllStringSubmatch(help, -1) {
		if m[1] != "colod" {
			names = append(names, m[1])
		}
	}
	return names
}

func walkCommands(cmd *cobra.Command, visit func(*cobra.Command)) {
	visit(cmd)
	for _, below := range cmd.Commands() {
		walkCommands(below, visit)
	}
}

func TestFirstHelpIsShort(t *testing.T) {
	first, all := listCommands(t, "--help"), listCommands(t, "help all")
	if len(first) > 25 || !slices.Contains(first, "help") || !slices.Contains(first, "completion") {
		t.Errorf("the first help has %d commands, at most 25 with help and completion: %q", len(first), first)
	}
	for _, cmd := range (&cli{}).rootCommand().Commands() {
		if slices.Contains(all, cmd.Name()) == cmd.Hidden {
			t.Errorf("%s: hidden is %v, and colod help all has %q", cmd.Name(), cmd.Hidden, all)
		}
	}
}

// TestWordsOfHelp: every help says VM, host and witness.
func TestWordsOfHelp(t *testing.T) {
	// Released names of flags, keys, faults, directories and commands.
	names := regexp.MustCompile(`guest (agent|operating system)|--guest guest|image guest|-r guest|/root/guest|colod-ca/nodes|'pairs'|` +
		`colod lab guest|help for guest|\w*-+(with-)?(guests?|nodes?|arbiter)\b|arbiter\.\w+|qemu-guest-agent`)
	old := regexp.MustCompile(`(?i).*\b(guests?|nodes?|pairs?|arbiters?|speakers?)\b.*`)
	walkCommands((&cli{}).rootCommand(), func(cmd *cobra.Command) {
		_, help, _ := runAlone(t, strings.TrimPrefix(cmd.CommandPath(), "colod")+" --help")
		if !strings.Contains(help, "Usage:") {
			t.Errorf("%s has no help: %q", cmd.CommandPath(), help)
		}
		for _, line := range old.FindAllString(names.ReplaceAllString(help, ""), -1) {
			t.Errorf("%s: write VM, host or witness: %q", cmd.CommandPath(), line)
		}
	})
}

// recordRequests returns a daemon with these VMs, and a function that takes the changes it was
// asked for.
func recordRequests(t *testing.T, vms ...string) (socket string, take func() string) {
	var mu sync.Mutex
	var seen []string
	socket = serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = clitest.NewStatus(vms...)
		switch {
		case strings.HasSuffix(r.URL.Path, "/wait"): // a question, which changes nothing
		case r.Method != http.MethodGet:
			var body map[string]any
			_ = json.NewDecoder(r.Body).Decode(&body)
			text, _ := json.Marshal(body)
			mu.Lock()
			seen = append(seen, r.Method+" "+strings.TrimPrefix(r.URL.Path, "/v1/")+" "+string(text))
			mu.Unlock()
			answer = clitest.NewVM(vms[0])
		case strings.HasSuffix(r.URL.Path, "/snapshots"):
			answer = []api.Snapshot{{Name: "monday"}}
		}
		_ = json.NewEncoder(w).Encode(answer)
	}))
	return socket, func() string {
		mu.Lock()
		defer mu.Unlock()
		all := strings.Join(seen, "; ")
		seen = nil
		return all
	}
}

// TestRequestsOfCommands: each command asks the daemon for what its name says.
func TestRequestsOfCommands(t *testing.T) {
	socket, take := recordRequests(t, "web1")
	for line, want := range map[string]string{
		"shutdown web1 --now": `POST pairs/web1/stop {"grace":"0s"}`, "start web1 --create": `POST pairs/web1/start {"on":true}`,
		"reset web1": "POST pairs/web1/reboot {}", "pause web1": "POST pairs/web1/pause {}", "resume web1": "POST pairs/web1/cont {}",
		"migrate web1 --force":               `POST pairs/web1/switchover {"force":true}`,
		"migrate web1 b --online":            `POST pairs/web1/migrate {"role":"speaker","target":"b"}`,
		"migrate web1 --to b --role primary": `POST pairs/web1/migrate {"role":"speaker","target":"b"}`,
		"delete web1 -y --keep-entry":        "POST pairs/web1/delete {}",
		"delete web1 -y":                     `POST pairs/web1/delete {}; POST site {"pair":"web1","remove":true}`,
		"delete web1 -y --disks":             `POST pairs/web1/delete {}; POST site {"images":true,"pair":"web1","remove":true}`,
		"release web1":                       `POST pairs/web1/release {"force":false}`,
		"snapshot create web1 list --memory": `POST pairs/web1/snapshots {"memory":true,"name":"list"}`,
		"snapshot remove web1 monday":        "DELETE pairs/web1/snapshots/monday null",
		"access delete a/b --certificate":    `POST site {"set":{"api.tokens.certificate:a%2Fb":"revoked"}}`,
		"access delete certificate:alice":    "",
		"access delete alice":                `POST site {"unset":["api.tokens.alice"]}`,
	} {
		_, _, errs := runLine(t, socket, line)
		if got := take(); got != want {
			t.Errorf("%s asks for %q, want %q: %s", line, got, want, errs)
		}
	}
}

// TestSecondNamesAreRefused: a script that uses one of these lines stops, and changes nothing. That
// also holds if a VM has the name of a verb, or a number as its name.
func TestSecondNamesAreRefused(t *testing.T) {
	socket, take := recordRequests(t, "web1", "list", "ls", "create", "add", "delete", "rollback", "clone", "7", "100")
	t.Setenv("COLOD_SOCKET", socket)
	for _, line := range []string{
		"stop", "stop web1", "stop web1 --now", "stop --with-guests", "handover", "switchover web1", "migrate web1 --to b --role speaker",
		"vm", "vm shutdown web1", "vm reboot web1", "vm stop web1", "vm start web1", "vm delete web1 --yes", "delete web1 --yes --remove",
		"snapshot web1", "snapshot web1 monday", "snapshot web1 list", "snapshot web1 monday --delete", "snapshot --memory list web1",
		"snapshot list", "snapshot list web1", "snapshot ls web1", "snapshot create web1", "snapshot add web1", "snapshot create",
		"snapshot delete web1", "snapshot delete web1 --delete", "snapshot rollback web1 --yes", "snapshot clone web1",
		"snapshots web1", "rollback web1 monday --yes", "clone web1 monday file", "nodes", "nodes forget c", "cert node c",
		"token alice", "token alice --add", "token alice --revoke", "report show 1 web1", "report show 7 100",
		"doctor --kvm", "protect web1 --ssh b", "restore web1 file --ssh b", "config save --downgrade", "set web1 mode=adaptive",
	} {
		if code, out, errs := runAlone(t, line); code != exitUsage || out != "" || take() != "" {
			t.Errorf("%s: exit status %d, %q, %q, or a request", line, code, out, errs)
		}
	}
}

// TestVMWithAVerbsName: the commands for snapshots and backups can reach every VM.
func TestVMWithAVerbsName(t *testing.T) {
	socket, take := recordRequests(t, "list", "delete", "create", "web1")
	for line, want := range map[string]string{
		"snapshot create list monday": `POST pairs/list/snapshots {"name":"monday"}`,
		"snapshot add web1":           "POST pairs/web1/snapshots {}",
		"snapshot delete web1 monday": "DELETE pairs/web1/snapshots/monday null",
		"snapshot ls web1":            "",
	} {
		if code, _, errs := runLine(t, socket, line); take() != want || code == exitUsage {
			t.Errorf("%s does not ask for %q: %s", line, want, errs)
		}
	}
	for line, want := range map[string]string{"backup list file": "colod backup", "backup ls web1": "colod backup list"} {
		root, args := new(cli).rootCommand(), strings.Fields(line+" --socket "+socket)
		preferVMToVerb(t.Context(), root, args)
		if cmd, _, err := root.Find(args); err != nil || cmd.CommandPath() != want {
			t.Errorf("%s runs %s, want %s: %v", line, cmd.CommandPath(), want, err)
		}
	}
}

// TestNotesOfSurprisingVerbs: the note names the wanted command, and stays out of what scripts
// read.
func TestNotesOfSurprisingVerbs(t *testing.T) {
	paused := clitest.NewVM("web1")
	paused.Paused = true
	socket := serveAnswer(t, paused)
	for line, want := range map[string]string{
		"start web1": "colod resume web1", "maintenance on web1": "colod host drain", "delete web1 -y --keep-entry": "colod delete web1",
	} {
		if code, out, errs := runLine(t, socket, line); code != exitOK || !strings.Contains(errs, want) || strings.Contains(out, "note") || strings.Contains(out, "now runs") {
			t.Errorf("%s: exit status %d, %q, %q; want a note with %q", line, code, out, errs, want)
		}
		if _, out, errs := runLine(t, socket, line+" --json"); !json.Valid([]byte(out)) || errs != "" {
			t.Errorf("%s --json: %q, %q", line, out, errs)
		}
	}
}

// TestNoVMIsGuessed: without a name, the only VM of a host is not interrupted.
func TestNoVMIsGuessed(t *testing.T) {
	socket, take := recordRequests(t, "web1")
	for _, line := range []string{"shutdown", "reboot", "reset", "pause", "delete -y", "release", "migrate", "snapshot create", "host drain c", "delete web1 -y --keep-entry --disks"} {
		if code, _, _ := runLine(t, socket, line); code != exitUsage || take() != "" {
			t.Errorf("%s: exit status %d, or a request", line, code)
		}
	}
}

func TestHints(t *testing.T) {
	for line, want := range map[string]string{
		"ps --all": "colod list", "dominfo web1": "colod show VM", "destroy web1 --purge": "colod shutdown VM", "stop": "colod shutdown VM",
		"switchover web1": "colod migrate", "delsnapshot web1 x": "colod snapshot delete VM NAME", "host uncordon": "colod host resume",
		"disk grow web1 1G": "colod disk resize VM SIZE", "statsu": "colod status", "Reboot web1": "colod reboot", "rest web1": "", "delet web1": "",
	} {
		code, _, errs := runAlone(t, line)
		if _, hint, _ := strings.Cut(errs, "did you mean "); code != exitUsage || !strings.HasPrefix(hint, want) ||
			want == "" && slices.ContainsFunc(destructive, func(verb string) bool { return strings.Contains(hint, verb) }) {
			t.Errorf("%s: exit status %d, %q; want %q", line, code, errs, want)
		}
	}
	root := (&cli{}).rootCommand()
	for _, n := range neighbours {
		if wrong := wrongCall(root, n.command); wrong != "" {
			t.Errorf("the hint for %s: %s", n.words, wrong)
		}
	}
}

func TestCommonFlags(t *testing.T) {
	if code, out, _ := runAlone(t, "--version"); code != exitOK || !strings.HasPrefix(out, "colod 1.2.3 ") {
		t.Errorf("--version: exit status %d, %q", code, out)
	}
	if _, out, _ := runAlone(t, "version -y -o json"); !json.Valid([]byte(out)) {
		t.Errorf("-o json: %q", out)
	}
	if code, _, errs := runAlone(t, "version -o yaml"); code != exitUsage || !strings.Contains(errs, "text and json") {
		t.Errorf("-o yaml: exit status %d, %q", code, errs)
	}
	walkCommands((&cli{}).rootCommand(), func(cmd *cobra.Command) {
		if f := cmd.Flags().ShorthandLookup("y"); f == nil || f.Name != "yes" {
			t.Errorf("%s has no -y", cmd.CommandPath())
		}
	})
}
