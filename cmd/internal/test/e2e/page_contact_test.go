package e2e

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/internal/test/browser"
	"colod/internal/test/must"
)

// TestPageLosesItsHost: the primary's host is powered off, cut off and frozen. Its page, its
// console and its screen say so within 5 s, also behind nginx, and work again without a reload
// when the host is back.
func TestPageLosesItsHost(t *testing.T) {
	beside(t)
	l := up(t, "contact", lab.Options{Screen: true, Witness: "etcd", Timeout: 2 * time.Second})
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(l.Logs(60))
		}
	})
	token := servePages(t, l)
	proxies := map[string]string{}
	for _, host := range l.Hosts() {
		proxies[host] = startReverseProxy(t, l, host, token)
	}
	for _, kind := range []string{lab.KillHost, lab.Isolate, lab.FreezeColod} {
		t.Run(kind, func(t *testing.T) {
			must.OK(t, l.AwaitState(t.Context(), "protected"))
			before := status(t, l)
			host := before.Speaker
			must.OK(t, browse(t, l, token, browser.Script{
				Name: "contact.mjs",
				Env: []string{
					"COLOD_URL=" + pageURL(l, host), "COLOD_PROXY_URL=" + proxies[host], "COLOD_OTHER_URL=" + pageURL(l, other(host)),
					"COLOD_PAIR=" + before.Pair, "COLOD_HOST=" + host, "COLOD_OTHER_HOST=" + other(host), "COLOD_FAULT=" + kind,
					// In the long outage, TCP's retries become rare and the browser gives connections up.
					fmt.Sprint("COLOD_OUTAGE=", rounds(10, 150)),
				},
				Answers: browser.Answers{
					"fault": func(string) (string, error) { return l.Fault(t.Context(), kind, host) },
					"await the takeover": func(string) (string, error) {
						awaitPrimary(t, l, before)
						return "", nil
					},
					"heal":             func(string) (string, error) { return l.Fault(t.Context(), lab.Heal, "") },
					"await protection": func(string) (string, error) { return "", l.AwaitState(t.Context(), "protected") },
					"in the guest":     func(command string) (string, error) { return strings.TrimSpace(inVM(t, l, command)), nil },
				},
			}))
		})
		if t.Failed() {
			break // the host may still be lost
		}
	}
}
