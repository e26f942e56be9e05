package coordinator

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/compare"
	"colod/coordinator/api"
	"colod/internal/frame"
	"colod/internal/test/must"
	"colod/proxy"
)

func fetchJSON[T any](t *testing.T, n *testHost, path string) (v T) {
	t.Helper()
	resp, err := n.client.Open(t.Context(), http.MethodGet, path, nil)
	must.OK(t, err)
	defer resp.Body.Close()
	must.OK(t, json.NewDecoder(resp.Body).Decode(&v))
	return v
}

func awaitAPI(t *testing.T, n *testHost) {
	t.Helper()
	must.Come(t, "an answer of node "+n.name, func() bool { _, err := n.client.Status(t.Context()); return err == nil })
}

func makeGzipResponse(text string) []byte {
	b := bytes.NewBufferString("HTTP/1.1 200 OK\r\nContent-Encoding: gzip\r\n\r\n")
	w := gzip.NewWriter(b)
	_, _ = w.Write([]byte(text)) // into memory
	w.Close()
	return b.Bytes()
}

// TestOverview: the secondary's host and a host without a copy both show the primary's figures, and
// say so when they cannot.
func TestOverview(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.bare = true
	p.startEtcd()
	a, b := p.start("a"), p.start("b")
	p.protected("a", "b")
	c := p.start("c")
	awaitAPI(t, c)
	a.plat.DataPath().Count(func(s *proxy.Stats) {
		s.ReleasedFrames, s.Addresses = 4711, []netip.Addr{netip.MustParseAddr("192.0.2.10")}
	})
	a.plat.DataPath().Tell(proxy.Diverged{ID: 1, Reason: compare.ReasonPayload, Epoch: 1, Final: true, Exact: true,
		Key: frame.FlowKey{Kind: frame.KindTCP}, PrimaryAround: makeGzipResponse(secretCookie), SecondaryAround: makeGzipResponse(secretTwin), Around: 60})
	now := time.Now()
	must.OK(t, a.client.ReportBackup(t.Context(), "g", api.BackupOutcome{Time: now.Add(-time.Hour), Path: "/older"}))
	must.OK(t, b.client.ReportBackup(t.Context(), "g", api.BackupOutcome{Time: now, Path: "/newer"}))
	await := func(n *testHost, what string, cond func(*api.Overview, *api.OverviewGuest) bool) (o api.Overview) {
		t.Helper()
		must.Come(t, what+" on node "+n.name, func() bool {
			o = fetchJSON[api.Overview](t, n, "/v1/overview")
			return len(o.Guests) == 1 && cond(&o, &o.Guests[0])
		})
		return o
	}

	for _, n := range []*testHost{b, c} {
		o := await(n, "the primary's figures", func(o *api.Overview, g *api.OverviewGuest) bool {
			return g.Cost != nil && g.Status.Divergences.Count > 0 && len(g.Machine.Cards[0].IPs) > 0 &&
				len(o.Hosts) == 3 && !slices.ContainsFunc(o.Hosts, func(h api.OverviewHost) bool { return h.Problem != "" || h.MemTotal == 0 || len(h.Storage) == 0 })
		})
		g := o.Guests[0]
		if st := g.Status; st.Node != "a" || st.Released.Frames != 4711 || st.LastBackup.Path != "/newer" || g.Note != "" || g.Here != (n == b) {
			t.Errorf("node %s: %+v", n.name, g)
		}
		if m := g.Machine; m.Memory != 64<<20 || m.Cards[0].MAC != "52:54:00:12:34:56" || m.Cards[0].IPs[0] != "192.0.2.10" {
			t.Errorf("node %s: %+v", n.name, m)
		}
		if len(o.Witness) == 0 || len(o.Hosts[0].Storage) == 0 || o.Hosts[0].Storage[0].Size == 0 {
			t.Errorf("node %s: witness %q, host %+v", n.name, o.Witness, o.Hosts[0])
		}
		if s := fetchJSON[api.SeriesAnswer](t, n, "/v1/overview/g/series?node=a"); s.Points[len(s.Points)-1].Role != "speaker" {
			t.Errorf("node %s: the series is %+v", n.name, s)
		}
		var d api.GuestDetails
		must.Come(t, "a report", func() bool {
			d = fetchJSON[api.GuestDetails](t, n, "/v1/overview/g/details?node=a")
			return len(d.Reports) > 0
		})
		if r := d.Reports[0]; r.Node != "a" || r.Cause.Encoding != "gzip" || r.Bytes != nil || r.Unpacked != nil || g.Status.Divergences.Last != nil {
			t.Errorf("node %s gets bytes of the guest, or another node's report: %+v", n.name, d.Reports[0])
		}
	}

	// Host c stops first, or it would take the VM.
	c.stop(t)
	p.crash("a")
	o := await(b, "the takeover", func(_ *api.Overview, g *api.OverviewGuest) bool { return g.Status.State == "solo" })
	if g := o.Guests[0]; g.Primary != "b" || g.Status.Node != "b" || g.Note != "" || o.Hosts[0].Up {
		t.Errorf("after the takeover: %+v", o)
	}
	p.crash("b")
	c = p.start("c")
	awaitAPI(t, c)
	await(c, "the last known state", func(_ *api.Overview, g *api.OverviewGuest) bool {
		return g.Stale && g.Primary == "b" && strings.Contains(g.Note, "host b cannot be reached")
	})
}
