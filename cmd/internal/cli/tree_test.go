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

// TestWordsOfHelp: every help, also that of an older spelling, says VM, host and witness.
func TestWordsOfHelp(t *testing.T) {
	// Released names of flags, keys, faults, directories and commands.
	names := regexp.MustCompile(`guest (agent|operating system)|--guest guest|image guest|-r guest|/root/guest|colod-ca/nodes|'pairs'|` +
		`colod (nodes|lab guest)|help for (nodes|guest)|host, node|\w*-+(with-)?(guests?|nodes?|arbiter)\b|arbiter\.\w+|qemu-guest-agent`)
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
			answer = clitest.NewPair(vms[0])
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

// TestSpellingsAskTheSame: an older spelling and the present one send the same requests, and print
// the same.
func TestSpellingsAskTheSame(t *testing.T) {
	socket, take := recordRequests(t, "web1")
	for older, present := range map[string]string{
		"stop web1 --now": "shutdown web1 --now", "vm start web1 --create": "start web1 --create", "vm reboot web1": "reset web1",
		"vm stop web1": "pause web1", "vm cont web1": "resume web1", "switchover web1 --force": "migrate web1 --force",
		"vm migrate web1 --to b --role primary": "migrate web1 b --online", "vm delete web1 --yes": "delete web1 -y --keep-entry",
		"vm delete web1 --yes --remove": "delete web1 -y", "vm delete web1 --yes --disks": "delete web1 -y --disks", "vm unprotect web1": "release web1",
		"snapshot web1 list --memory": "snapshot create web1 list --memory", "snapshot web1 monday --delete": "snapshot remove web1 monday",
		"rollback web1 monday --yes": "snapshot rollback web1 monday -y", "nodes forget c": "host remove c", "stop --with-guests": "host stop --with-guests",
		"handover": "host handover", "token alice --revoke": "access delete alice",
	} {
		code, out, _ := runLine(t, socket, older+" --json")
		want := take()
		newCode, newOut, _ := runLine(t, socket, present+" -o json")
		since := regexp.MustCompile(`"since": ".*"`)
		if got := take(); got != want || want == "" || code != newCode || since.ReplaceAllString(out, "") != since.ReplaceAllString(newOut, "") {
			t.Errorf("%s: %s, exit status %d, %s\n%s: %s, exit status %d, %s", older, want, code, out, present, got, newCode, newOut)
		}
	}
}

// TestSnapshotOfVMWithAVerbsName: the released colod snapshot VM NAME keeps its meaning for every
// VM.
func TestSnapshotOfVMWithAVerbsName(t *testing.T) {
	socket, take := recordRequests(t, "list", "delete", "web1")
	for line, want := range map[string]string{
		"snapshot list":                   "POST pairs/list/snapshots {}",
		"snapshot --memory list monday":   `POST pairs/list/snapshots {"memory":true,"name":"monday"}`,
		"snapshot delete web1":            `POST pairs/delete/snapshots {"name":"web1"}`,
		"snapshot list monday --delete":   "DELETE pairs/list/snapshots/monday null",
		"snapshot delete web1 monday":     "DELETE pairs/web1/snapshots/monday null",
		"snapshot create list monday":     `POST pairs/list/snapshots {"name":"monday"}`,
		"--json snapshot list before-all": `POST pairs/list/snapshots {"name":"before-all"}`,
		"snapshot ls web1":                "",
	} {
		if _, _, errs := runLine(t, socket, line); take() != want {
			t.Errorf("%s does not ask for %q: %s", line, want, errs)
		}
	}
}

// TestNotesOfSurprisingVerbs: the note names the wanted command, and stays out of what scripts
// read.
func TestNotesOfSurprisingVerbs(t *testing.T) {
	paused := clitest.NewPair("web1")
	paused.Paused = true
	socket := serveAnswer(t, paused)
	for line, want := range map[string]string{
		"vm stop web1": "colod shutdown web1", "vm start web1": "colod resume web1", "start web1": "colod resume web1", "vm reboot web1": "colod reboot web1",
		"maintenance on web1": "colod host drain", "token list": "colod access list", "vm delete web1 -y": "colod delete web1",
	} {
		if code, out, errs := runLine(t, socket, line); code != exitOK || !strings.Contains(errs, want) || strings.Contains(out, "note") || strings.Contains(out, "now runs") {
			t.Errorf("%s: exit status %d, %q, %q; want a note with %q", line, code, out, errs, want)
		}
		if _, out, errs := runLine(t, socket, line+" --json"); !json.Valid([]byte(out)) || errs != "" {
			t.Errorf("%s --json: %q, %q", line, out, errs)
		}
	}
}

// TestNoVMIsGuessed: without a name, the only VM of a host is not interrupted by a new spelling.
func TestNoVMIsGuessed(t *testing.T) {
	socket, take := recordRequests(t, "web1")
	for _, line := range []string{"shutdown", "reboot", "reset", "pause", "delete -y", "release", "migrate", "snapshot", "host drain c", "delete web1 -y --keep-entry --disks"} {
		if code, _, _ := runLine(t, socket, line); code != exitUsage || take() != "" {
			t.Errorf("%s: exit status %d, or a request", line, code)
		}
	}
}

func TestHints(t *testing.T) {
	for line, want := range map[string]string{
		"ps --all": "colod list", "dominfo web1": "colod show VM", "destroy web1 --purge": "colod shutdown VM", "vm list": "colod list",
		"vm status web1": "colod status", "delsnapshot web1 x": "colod snapshot delete VM NAME", "host uncordon": "colod host resume",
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
