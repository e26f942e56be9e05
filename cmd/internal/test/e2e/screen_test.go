package e2e

import (
	"fmt"
	"strings"
	"testing"

	"colod/deploy/lab"
	"colod/internal/test/browser"
)

// screens: Chromium shows the VM's screen in the pages of both hosts, and what is typed there
// reaches the VM, before and after a takeover.
func screens(t *testing.T, l *lab.Lab) {
	before := status(t, l)
	vm := func(command string) (string, error) { return strings.TrimSpace(inVM(t, l, command)), nil }
	var pages []string
	for _, host := range l.Hosts() {
		pages = append(pages, pageURL(l, host)+"screen.html?pair="+before.Pair)
	}
	err := browse(t, l, servePages(t, l), browser.Script{
		Name: "screen.mjs", Env: []string{"COLOD_PAGES=" + strings.Join(pages, " ")},
		Answers: browser.Answers{
			"paint": func(colour string) (string, error) {
				code := map[string]int{"green": 42, "blue": 44}[colour]
				return vm(fmt.Sprintf(`printf '\033[%dm\033[2J' > /dev/tty1`, code))
			},
			"listen": func(string) (string, error) {
				// It is open before a key comes. A subshell opens it, or it would be the session's
				// terminal, which hangs up at its end.
				return vm("rm -f /tmp/typed; (exec 3< /dev/tty1; (head -n 1 <&3 > /tmp/line; mv /tmp/line /tmp/typed) > /dev/null 2>&1 &); true")
			},
			"typed": func(string) (string, error) {
				return vm("for i in $(seq 100); do [ -e /tmp/typed ] && break; sleep 0.1; done; cat /tmp/typed || true")
			},
			"kill": func(string) (string, error) {
				if _, err := l.Fault(t.Context(), lab.KillQEMU, before.Speaker); err != nil {
					return "", err
				}
				awaitPrimary(t, l, before)
				return "", l.AwaitState(t.Context(), "protected")
			},
		},
	})
	if err != nil {
		t.Error(err)
	}
	if now := status(t, l); now.Speaker == before.Speaker {
		t.Errorf("%s is the primary again", now.Speaker)
	}
}
