package audit

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"colod/internal/test/must"
)

func TestHide(t *testing.T) {
	for _, c := range []struct {
		command    []string
		said, want string
	}{
		{[]string{"fence_ipmilan", "-a", "192.0.2.9", "-p", "hunter2", "-o", "off"}, "192.0.2.9: off failed with hunter2", "192.0.2.9: off failed with ***"},
		{[]string{"ipmitool", "-phunter2", "--password=hunter3", "web1"}, "hunter2, hunter3 for web1", "***, *** for web1"},
		{[]string{"sh", "-c", `PW=hunter2 fence -p 'hunter3' web1; echo no answer`}, "+ PW=hunter2 fence -p hunter3 web1\nno answer", "+ PW=*** fence -p *** web1\nno answer"},
		{[]string{"fence", "hunter2", "hunter2long"}, "hunter2long", "***"},
	} {
		if got := Hide(c.said, c.command, "web1"); got != c.want {
			t.Errorf("%q: %q, want %q", c.command, got, c.want)
		}
	}
}

// TestOldEntries: the fencing command's arguments in a stored entry are not shown.
func TestOldEntries(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	old := `{"time":"2026-01-02T03:04:05Z","node":"a","pair":"g","what":"fence","who":{"name":"colod"},"args":{"command":["/sbin/fence","b","hunter2"],"node":"b"},` +
		`"outcome":"failed","error":"/sbin/fence: exit status 1; its output: b refuses hunter2","took_ms":1}` + "\n"
	must.OK(t, os.WriteFile(path, []byte(old), 0o600))
	all, err := Open(path, "a", zerolog.Nop()).Last(1, "")
	if err != nil || len(all) != 1 {
		t.Fatal(all, err)
	}
	if c, _ := all[0].Args["command"].([]any); len(c) != 1 || c[0] != "/sbin/fence" || strings.Contains(all[0].Error, "hunter2") || !strings.Contains(all[0].Error, "b refuses") {
		t.Errorf("%+v", all[0])
	}
}
