package e2e

import (
	"strings"
	"testing"

	"colod/internal/lab"
	"colod/internal/test/browser"
	"colod/internal/workload/client"
	"colod/internal/workload/image"
)

// TestSitePage: Chromium opens the page on the secondary's host, sees the primary's figures,
// operates the VM, and follows the loss of the primary's host without a reload.
func TestSitePage(t *testing.T) {
	beside(t)
	l := up(t, "page", lab.Options{Disk: "64M", Agent: true, Arbiter: "etcd", Nodes: 3, Registered: true})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	})
	st := status(t, l)
	s := begin(t, l, nil, client.Load{Kind: client.Echo, Rate: 32 << 10}, client.Load{Kind: client.Random, Size: 2000, Rate: 1})
	err := browser.Run(t.Context(), browser.Script{
		Name: "site.mjs", Log: func(s string) { t.Log(s) },
		Env: []string{
			"COLOD_PAIR=" + st.Pair, "COLOD_PRIMARY=" + st.Speaker, "COLOD_SECONDARY=" + other(st.Speaker), "COLOD_IP=" + image.GuestIPv4,
			"COLOD_URL=" + tunnel(t, l, other(st.Speaker)), "COLOD_SPARE_URL=" + tunnel(t, l, "c"),
		},
		Answers: browser.Answers{
			"kill host": func(node string) (string, error) { return l.Fault(t.Context(), lab.KillNode, node) },
			"in the guest": func(command string) (string, error) {
				return strings.TrimSpace(inGuest(t, l, command)), nil
			},
			"end the load": func(string) (string, error) {
				finished(t, s)
				return "", nil
			},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
}
