package report

import (
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestTrueCauses: a new report, and a stored one with another cause, get the cause that
// their evidence shows, under one name in all views.
func TestTrueCauses(t *testing.T) {
	const gap, query, lag = "gap in a TCP stream", "DNS query of the VM", "the secondary lags"
	progress := func(agreed, from, to string) string {
		return "held 20ms as 1 of 9 frames, agreed to " + agreed + ", sent to 9000, described from " + from + " to " + to + ", acknowledged by clients to 1000"
	}
	lowPort := outgoing("udp", 53)
	lowPort.GuestPort = 2047 // dnsmasq draws ports from 1024 on
	for name, c := range map[string]struct {
		reason, detail string
		flow           Flow
		seq            uint32
		stored, want   string
	}{
		"both copies have a gap":      {"silence-secondary", progress("1000", "2000", "9000"), tcpFlow(80), 2000, KindLag, gap},
		"the numbers wrap":            {"silence-secondary", progress("4294967000", "2000", "9000"), tcpFlow(80), 2000, KindOrder, gap},
		"many gaps":                   {"lost", "reported by the secondary's node", Flow{}, 0, KindLost, gap},
		"the secondary is behind":     {"silence-secondary", progress("1000", "2000", "2500"), tcpFlow(80), 2000, KindLag, lag},
		"only the secondary has one":  {"silence-secondary", progress("2000", "3000", "9000"), tcpFlow(80), 2000, KindLag, lag},
		"only the primary has one":    {"silence-secondary", progress("1000", "1000", "9000"), tcpFlow(80), 2000, KindLag, lag},
		"bytes are gone":              {"lost", "the secondary's bytes are not kept any more", tcpFlow(80), 0, KindLost, "frames were lost"},
		"a forwarder's query":         {"silence-secondary", "", outgoing("udp", 53), 0, KindEphemeralPort, query},
		"from a low port":             {"silence-secondary", "", lowPort, 0, KindLag, query},
		"the secondary's query":       {"silence-primary", "", lowPort, 0, KindAhead, query},
		"a query over TCP":            {"silence-secondary", "the secondary does not open the connection", outgoing("tcp", 53), 0, KindEphemeralPort, query},
		"a slow response of a server": {"silence-secondary", "", Flow{Kind: "udp", GuestPort: 53, PeerPort: 40000, Service: "dns"}, 0, KindLag, lag},
	} {
		r := &Report{Time: day, Reason: c.reason, Detail: c.detail, Flow: c.flow, Position: Position{Seq: c.seq, Length: 1000}, Cause: cause(c.stored, "", false)}
		r.Cause.Title, r.Cause.Advice = "an earlier name", "Check the load of both hosts."
		if got := Classify(r.evidence()).Title; got != c.want {
			t.Errorf("%s: a new report has the cause %q, want %q", name, got, c.want)
		}
		var list, shown strings.Builder
		r.Reveal()
		must.OK(t, WriteList(&list, []*Report{r}))
		must.OK(t, WriteText(&shown, r))
		head, rest, page := writeFirstScreen(t, []*Report{r})
		for _, text := range []string{list.String(), shown.String(), head, rest, page} {
			if !strings.Contains(text, c.want) || strings.Contains(text, "Check the load") || strings.Contains(text, "connection open") {
				t.Errorf("%s: want %q with its advice in\n%.500s", name, c.want, text)
			}
		}
	}
}

// writeFirstScreen returns the headline as text, the rest of the text, and the HTML page.
func writeFirstScreen(t *testing.T, all []*Report) (head, rest, page string) {
	var out [3]strings.Builder
	s := Summarize(slices.Values(all), time.Time{}, time.Time{})
	WriteVerdict(&out[0], s)
	must.OK(t, WriteSummary(&out[1], s))
	must.OK(t, WriteHTML(&out[2], all, s))
	return out[0].String(), out[1].String(), out[2].String()
}

// TestHTTP3GetsItsOwnAdvice: whatever cause a stored report of QUIC has, HTTP/2 is the remedy.
func TestHTTP3GetsItsOwnAdvice(t *testing.T) {
	for _, kind := range []string{KindEncrypted, KindLag, KindAhead, KindOrder, KindLength} {
		for service, want := range map[string]bool{"quic": true, "wireguard": false} {
			r := &Report{Time: day, Flow: Flow{Kind: "udp", GuestPort: 443, Service: service}, Cause: cause(kind, "", false)}
			head, rest, page := writeFirstScreen(t, []*Report{r})
			for _, text := range []string{head, rest, page} {
				if strings.Contains(text, "Switch HTTP/3 off") != want {
					t.Errorf("%s in %s:\n%.600s", kind, service, text)
				}
			}
		}
	}
}
