package web

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"strings"
	"sync"
	"time"

	"colod/internal/sys/netconn"
)

// This file has the guards in front of the API: Local for the unix socket, and Remote for TLS and
// for ssh tunnels, with the sessions of browsers.
//
// identity.go defines the roles. Read may look, and Operate may also change things. metricsOnly may
// only fetch the metrics. A stranger is a caller without a role, and server.go has the limits for
// strangers. tokens.go checks the tokens, and rights.go has the role that each route needs.
// sessions.go stores the sessions.

// refuse answers with an error in the API's format.
func refuse(w http.ResponseWriter, code int, sentence string) {
	answer(w, code, map[string]string{"error": sentence})
}

func answer(w http.ResponseWriter, code int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(v) // a client that went away needs no answer
}

// noPageHere answers a browser that has come to the API's socket through a tunnel.
const noPageHere = "Close this tunnel: through it, every account of your computer can operate colod.\n" +
	"Open one to /run/colod/page.sock instead, and sign in with a token from colod access create.\n"

// Local guards the unix socket: its file mode has decided who may call. It cannot tell a command
// from an ssh tunnel, which would pass that right on to everybody at its other end. So it serves no
// page to a port, and [Tunnel] does. If a tunnel is open anyway, no other website's page may use it
// through a browser: requests of foreign origin and for foreign hosts are refused.
func Local(h http.Handler) http.Handler {
	cross := http.NewCrossOriginProtection()
	return secured(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !localHost(r.Host) {
			refuse(w, http.StatusForbidden, fmt.Sprintf("host %q is not served here; call it localhost", r.Host))
			return
		}
		if err := sameSite(cross, r); err != nil {
			refuse(w, http.StatusForbidden, "the request comes from another site's page")
			return
		}
		if _, _, err := net.SplitHostPort(r.Host); err == nil && public(r) {
			http.Error(w, noPageHere, http.StatusForbidden)
			return
		}
		id := Identity{Name: "local", Role: Operate}
		if r.URL.Path == sessionPath {
			showSession(w, r, id)
			return
		}
		h.ServeHTTP(w, withCaller(r, id))
	}))
}

// Tunnel guards the socket to which ssh tunnels lead. Every account of the computer at the other
// end can use a tunnel, so a caller needs a token.
func Tunnel(tokens *Tokens, h http.Handler) http.Handler {
	g := NewRemote(tokens)
	g.isTunnel = true
	return g.Guard(h)
}

// sameSite refuses requests with which another website's page would make a browser operate colod.
// net/http lets every GET pass, but one that upgrades its connection can carry anything, and
// browsers let any page open a WebSocket.
func sameSite(cross *http.CrossOriginProtection, r *http.Request) error {
	if upgrades(r) {
		as := *r
		as.Method = http.MethodPost
		r = &as
	}
	return cross.Check(r)
}

// localHost reports whether a Host header is one that the API's clients or the user of a tunnel
// would send.
func localHost(host string) bool {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	switch strings.ToLower(host) {
	case "", "colod", "localhost", "unix":
		return true
	}
	a, err := netip.ParseAddr(strings.Trim(host, "[]"))
	return err == nil && a.IsLoopback()
}

// secured sets the headers that keep a browser from doing more than the page needs.
func secured(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hd := w.Header()
		hd.Set("Content-Security-Policy", policy)
		hd.Set("X-Content-Type-Options", "nosniff")
		hd.Set("X-Frame-Options", "DENY")
		hd.Set("Referrer-Policy", "no-referrer")
		hd.Set("Cross-Origin-Opener-Policy", "same-origin")
		hd.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.ServeHTTP(w, r)
	})
}

// policy lets the page use its own script, style and API, and nothing else.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

// screenPolicy is the policy of the page with a VM's screen, whose parts arrive as images.
var screenPolicy = strings.Replace(policy, "img-src 'self'", "img-src 'self' data: blob:", 1)

// Remote guards the API over TLS, or behind a tunnel.
type Remote struct {
	tokens *Tokens
	now    func() time.Time
	cross  *http.CrossOriginProtection
	// authority returns the present authorities of clients' certificates. If it is nil, no
	// certificate is accepted.
	authority func() *x509.CertPool
	witnessCA string // see Options
	isTunnel  bool   // browsers come without TLS

	mu       sync.Mutex
	sessions map[[sha256.Size]byte]session
	stored   sessionFile
}

// session is a browser that has shown a token.
type session struct {
	token [sha256.Size]byte
	until time.Time
}

const (
	sessionPath  = "/v1/session"
	cookieName   = "__Host-colod"
	sessionLasts = 12 * time.Hour
	maxSessions  = 1000
	maxBody      = 4 << 10
)

// NewRemote makes a guard that knows these tokens.
func NewRemote(tokens *Tokens) *Remote {
	return &Remote{tokens: tokens, now: time.Now, cross: http.NewCrossOriginProtection(), sessions: map[[sha256.Size]byte]session{}}
}

// Guard passes a request on to h if the caller's role allows it. Everybody may fetch the page's
// files, which contain no data, and use /v1/session.
func (g *Remote) Guard(h http.Handler) http.Handler {
	return secured(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Strict-Transport-Security", "max-age=31536000")
		id := g.identify(r)
		limitStranger(w, r, id)
		if err := sameSite(g.cross, r); err != nil {
			refuse(w, http.StatusForbidden, "the request comes from another site's page")
			return
		}
		need := findRight(r)
		if id.Role == metricsOnly && (r.URL.Path != metricsPath || need.role != Read) {
			refuseMetricsOnly(w, id)
			return
		}
		if r.URL.Path == sessionPath {
			g.session(w, r)
			return
		}
		if public(r) {
			h.ServeHTTP(w, withCaller(r, id))
			return
		}
		switch {
		case id.Role == NoRole:
			w.Header().Set("WWW-Authenticate", `Bearer realm="colod"`)
			sentence := "show a token (Authorization: Bearer ...) or a client certificate with a role"
			if err := g.tokens.Err(); err != nil {
				sentence = "tokens are refused: colod cannot read its file of tokens; the log has the cause"
			}
			refuse(w, http.StatusUnauthorized, cmp.Or(id.refusal, sentence))
		case id.Role < need.role:
			refuse(w, http.StatusForbidden, fmt.Sprintf("%s may %s; this needs the role %s", id.Name, id.Role, need.role))
		default:
			g.serveAdmitted(h, w, r, id, need)
		}
	}))
}

// serveAdmitted passes a request on to h, for as long as its caller keeps the role (lapse.go).
func (g *Remote) serveAdmitted(h http.Handler, w http.ResponseWriter, r *http.Request, id Identity, need right) {
	w, watched, stop := watch(w, withCaller(r, id), func() bool { return g.identify(r).Role == id.Role })
	defer stop()
	if id.Role != Operate && need.mask != nil {
		serveMasked(h, w, watched, need.mask)
	} else {
		h.ServeHTTP(w, watched)
	}
}

func refuseMetricsOnly(w http.ResponseWriter, id Identity) {
	refuse(w, http.StatusForbidden, fmt.Sprintf("%s has the role metrics, and may only get %s", id.Name, metricsPath))
}

// limitStranger limits how long a caller without a role may take for the rest of a request and for
// reading the answer. A caller with a role has no such limit, and no longer counts towards
// maxStrangers.
func limitStranger(w http.ResponseWriter, r *http.Request, id Identity) {
	c := http.NewResponseController(w)
	if id.Role != NoRole {
		netconn.Known(r.Context())
		_ = c.SetWriteDeadline(time.Time{}) // clears that of an earlier request on the connection
		return
	}
	now := time.Now()
	_ = c.SetReadDeadline(now.Add(strangerRead))
	_ = c.SetWriteDeadline(now.Add(strangerWrite))
}

// public reports whether a request reads one of the page's files.
func public(r *http.Request) bool {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		return false
	}
	_, ok := files[r.URL.Path]
	return ok
}

// identify finds out who the caller is. It tries the client certificate, then a token, then the
// session's cookie.
func (g *Remote) identify(r *http.Request) Identity {
	byCertificate := g.identifyByCertificate(r)
	if byCertificate.Role != NoRole {
		return byCertificate
	}
	id := g.identifyByToken(r)
	if id.Role == NoRole {
		id.refusal = cmp.Or(id.refusal, byCertificate.refusal)
	}
	return id
}

func (g *Remote) identifyByCertificate(r *http.Request) Identity {
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 || g.authority == nil {
		return Identity{}
	}
	chain := r.TLS.VerifiedChains[0]
	id := certificateIdentity(chain[0])
	// A connection can outlast the certificate, and the trust in its authority.
	if id.Role == NoRole || !g.isValid(chain, g.authority()) {
		return Identity{}
	}
	if why := g.explainWitnessAccess(chain); why != "" {
		return Identity{refusal: why}
	}
	if why := g.tokens.explainRevoked(id.Name); why != "" {
		return Identity{refusal: why}
	}
	return id
}

func (g *Remote) identifyByToken(r *http.Request) Identity {
	if kind, text, ok := strings.Cut(r.Header.Get("Authorization"), " "); ok && strings.EqualFold(kind, "Bearer") {
		_, id, _ := g.tokens.check(strings.TrimSpace(text))
		return id
	}
	c, err := r.Cookie(g.nameCookie(r))
	if err != nil {
		return Identity{}
	}
	key := sha256.Sum256([]byte(c.Value))
	g.mu.Lock()
	s, ok := g.sessions[key]
	if ok && g.now().After(s.until) {
		delete(g.sessions, key)
		ok = false
	}
	g.mu.Unlock()
	if !ok {
		return Identity{}
	}
	if id, _ := g.tokens.lookup(s.token); id.Role != metricsOnly { // a session ends with its token
		return id
	}
	return Identity{}
}

// explainWitnessAccess returns why a certificate is refused that etcd would accept too, or "". With
// such a certificate, a client of any role could decide which host is the primary. colod cannot
// keep that client from etcd, but nobody hands out certificates that the API does not take.
func (g *Remote) explainWitnessAccess(chain []*x509.Certificate) string {
	if g.witnessCA == "" {
		return ""
	}
	roots := x509.NewCertPool()
	if text, err := os.ReadFile(g.witnessCA); err != nil || !roots.AppendCertsFromPEM(text) {
		return "certificates are refused: colod cannot read the authority that arbiter.etcd.ca names"
	}
	if g.isValid(chain, roots) {
		return "this certificate is refused, because its authority is also the witness's: use a token, or give etcd an authority of its own"
	}
	return ""
}

// isValid reports whether a client's certificate would pass a handshake with these roots now.
func (g *Remote) isValid(chain []*x509.Certificate, roots *x509.CertPool) bool {
	opt := x509.VerifyOptions{
		Roots: roots, Intermediates: x509.NewCertPool(), CurrentTime: g.now(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, c := range chain[1:] {
		opt.Intermediates.AddCert(c)
	}
	_, err := chain[0].Verify(opt)
	return err == nil
}

// session serves /v1/session: GET returns the caller's name and role, POST begins a session with a
// token, and DELETE ends it.
func (g *Remote) session(w http.ResponseWriter, r *http.Request) {
	switch r.Method {
	case http.MethodPost:
		g.login(w, r)
	case http.MethodDelete:
		if c, err := r.Cookie(g.nameCookie(r)); err == nil && g.end(c.Value) {
			g.saveSessions()
		}
		g.setCookie(w, r, "", -1)
		answer(w, http.StatusOK, sessionInfo{Role: NoRole.String()})
	default:
		showSession(w, r, g.identify(r))
	}
}

type sessionInfo struct {
	Name string `json:"name"`
	Role string `json:"role"`
}

func showSession(w http.ResponseWriter, r *http.Request, id Identity) {
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		w.Header().Set("Allow", "GET, HEAD")
		refuse(w, http.StatusMethodNotAllowed, "the local socket needs no session")
		return
	}
	answer(w, http.StatusOK, sessionInfo{id.Name, id.Role.String()})
}

func (g *Remote) login(w http.ResponseWriter, r *http.Request) {
	var req struct {
		Token string `json:"token"`
	}
	b, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err == nil {
		err = json.Unmarshal(b, &req)
	}
	if err != nil {
		refuse(w, http.StatusBadRequest, `body is not {"token":"..."}`)
		return
	}
	hash, id, ok := g.tokens.check(strings.TrimSpace(req.Token))
	if !ok {
		refuse(w, http.StatusUnauthorized, cmp.Or(id.refusal, "this token is not known here"))
		return
	}
	if id.Role == metricsOnly {
		refuseMetricsOnly(w, id)
		return
	}
	value, err := g.begin(hash)
	if err != nil {
		refuse(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	g.saveSessions()
	g.setCookie(w, r, value, int(sessionLasts/time.Second))
	answer(w, http.StatusOK, sessionInfo{id.Name, id.Role.String()})
}

func (g *Remote) begin(token [sha256.Size]byte) (string, error) {
	value := rand.Text()
	now := g.now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.sessions) >= maxSessions {
		for k, s := range g.sessions {
			if now.After(s.until) {
				delete(g.sessions, k)
			}
		}
		if len(g.sessions) >= maxSessions {
			return "", errors.New("too many sessions; try again later")
		}
	}
	g.sessions[sha256.Sum256([]byte(value))] = session{token: token, until: now.Add(sessionLasts)}
	return value, nil
}

// end reports whether there was such a session.
func (g *Remote) end(value string) bool {
	key := sha256.Sum256([]byte(value))
	g.mu.Lock()
	defer g.mu.Unlock()
	_, existed := g.sessions[key]
	delete(g.sessions, key)
	return existed
}

// nameCookie returns the name of the session's cookie. The prefix __Host- binds it to this host,
// TLS and the path /. All tunnels of a computer share the cookies of localhost, so there the name
// has the port.
func (g *Remote) nameCookie(r *http.Request) string {
	if !g.isTunnel {
		return cookieName
	}
	return "colod-" + (&url.URL{Host: r.Host}).Port()
}

func (g *Remote) setCookie(w http.ResponseWriter, r *http.Request, value string, age int) {
	http.SetCookie(w, &http.Cookie{
		Name: g.nameCookie(r), Value: value, Path: "/", MaxAge: age, Secure: !g.isTunnel, HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
}
