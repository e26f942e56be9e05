package e2e

import (
	"encoding/json"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/compare/report"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/image"
	"colod/internal/test/must"
)

// customers use testdata/advice-shop.py, and remember what it has confirmed. Like browsers, they
// ask for gzip.
type customers struct {
	t        *testing.T
	client   *http.Client
	sessions []string
	orders   map[string]string // the session of each
}

func (c *customers) ask(method, path, session string) (*http.Response, []byte) {
	req, err := http.NewRequestWithContext(c.t.Context(), method, "http://"+image.IPv4+":8000"+path, nil)
	must.OK(c.t, err)
	req.AddCookie(&http.Cookie{Name: "session", Value: session})
	resp, err := c.client.Do(req)
	must.OK(c.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	must.OK(c.t, err)
	return resp, body
}

func (c *customers) logIn() {
	resp, body := c.ask(http.MethodPost, "/login", "")
	if len(resp.Cookies()) != 1 {
		c.t.Fatalf("log in: %s: %s", resp.Status, body)
	}
	c.sessions = append(c.sessions, resp.Cookies()[0].Value)
}

func (c *customers) order() {
	session := c.sessions[len(c.orders)%enoughReports] // from before the tolerances, so that a lost login hides no lost order
	resp, body := c.ask(http.MethodPost, "/orders", session)
	var confirmed map[string]string
	if err := json.Unmarshal(body, &confirmed); err != nil || resp.StatusCode != http.StatusCreated {
		c.t.Fatalf("order: %s: %s", resp.Status, body)
	}
	c.orders[confirmed["order_id"]] = session
}

// findLost returns what the shop has confirmed, but does not know.
func (c *customers) findLost() (lost []string) {
	for _, session := range c.sessions {
		if resp, _ := c.ask(http.MethodGet, "/account", session); resp.StatusCode != http.StatusOK {
			lost = append(lost, "login "+session)
		}
	}
	for id, session := range c.orders {
		if resp, _ := c.ask(http.MethodGet, "/orders/"+id, session); resp.StatusCode != http.StatusOK {
			lost = append(lost, "order "+id)
		}
	}
	return lost
}

// followAdviceInShop adds every proposed tolerance to a shop behind nginx, and kills the primary.
// No confirmed login or order is lost.
func followAdviceInShop(t *testing.T) {
	a := startDebianForAdvice(t, "write testdata/advice-shop.py shop.py")
	a.runScript(`until get $guest:8000/status 2>/dev/null; do sleep 1; done`, 0)
	c := &customers{t: t, orders: map[string]string{}, client: &http.Client{Timeout: time.Minute,
		Transport: &http.Transport{DialContext: (&clientDialer{l: a.Lab}).DialContext}}}
	defer c.client.CloseIdleConnections()
	a.countDivergences()
	since := time.Now().UTC().Format(time.RFC3339Nano)
	for range 2 * enoughReports {
		c.logIn()
		c.order()
		c.ask(http.MethodGet, "/status", "")
		if resp, _ := c.ask(http.MethodGet, "/", ""); !resp.Uncompressed {
			t.Fatal("nginx does not compress the page")
		}
	}
	// A proxy that compresses in front of the VM asks for the plain page, as the advice wants.
	countPlain := func(when string) uint64 {
		got, _ := a.measure(trial{name: when, work: `get "$guest:8000/?[1-10]" "$guest:8000/status?[1-10]"`}, func(int, tally) bool { return true })
		return got.sum()
	}
	before, socket := countPlain("before"), a.Socket(a.protected().Speaker)
	t.Log(runProgram(t, program, "report", "summary", "--since", since, "--socket", socket))
	var s report.Summary
	must.OK(t, json.Unmarshal([]byte(runProgram(t, program, "report", "summary", "--json", "--since", since, "--socket", socket)), &s))
	// Without these reports, colod would have had no occasion to propose a harmful rule.
	for _, want := range []report.Cause{{Kind: report.KindHTTPCookie, Field: "session"}, {Kind: report.KindJSONField, Field: "order_id"}, {Kind: report.KindClock, Encoding: "gzip"}} {
		if !slices.ContainsFunc(s.Causes, func(c report.CauseCost) bool {
			return c.Cause.Kind == want.Kind && c.Cause.Field == want.Field && c.Cause.Encoding == want.Encoding
		}) {
			t.Errorf("no report has the cause %+v", want)
		}
	}
	if len(s.Suggestions) == 0 {
		t.Fatal("no tolerance is proposed")
	}
	for _, g := range s.Suggestions {
		t.Log(g.Command)
		typeCommand(t, socket, g.Command)
	}
	if after := countPlain("after"); before < enoughReports || 2*after > before {
		t.Errorf("%d divergences with the tolerances, and %d without", after, before)
	}
	// Each has its own takeover, because the checkpoint for an order would save the logins before
	// it too.
	for _, work := range []func(){c.logIn, c.order} {
		st := a.protected()
		must.OK(t, a.Checkpoint(t.Context())) // so that no timer brings one before the kill
		for range 5 {
			work()
		}
		// A stray checkpoint before the kill would repair what a harmful rule hides.
		if n := status(t, a.Lab).Divergences.Count - st.Divergences.Count; n < 2 {
			t.Errorf("five values that the shop keeps have caused only %d divergences", n)
		}
		fault(t, a.Lab, lab.KillQEMU, st.Speaker)
		c.client.CloseIdleConnections()
		if lost := c.findLost(); len(lost) > 0 {
			t.Errorf("the takeover has lost %s", strings.Join(lost, ", "))
		}
		if after, _ := awaitPrimary(t, a.Lab, st); after.Speaker == st.Speaker {
			t.Fatalf("%s is still the primary", st.Speaker)
		}
		t.Logf("%d logins and %d orders are checked", len(c.sessions), len(c.orders))
	}
}

// typeCommand runs a command as a report prints it.
func typeCommand(t *testing.T, socket, command string) {
	runProgram(t, "sh", "-ec", `colod() { "$0" "$@" --socket "$socket"; }; socket=$1; `+command, program, socket)
}
