package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/coder/websocket"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/driver/console"
)

// maxRecent is the most bytes of earlier output that a client may ask for when it opens a console.
const maxRecent = 64 << 10

// console serves a VM's serial console. A plain request gets the console's log. An upgraded
// connection gets the output as it is printed, and can type.
func (s *Server) console(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	if r.Header.Get("Upgrade") == "" {
		s.consoleLog(w, r, d)
		return
	}
	if !strings.EqualFold(r.Header.Get("Upgrade"), api.ConsoleProtocol) && !wantsWebSocket(r) {
		w.Header().Set("Upgrade", api.ConsoleProtocol)
		refuse(w, http.StatusUpgradeRequired, fmt.Sprintf("a console needs the protocol %s, not %q", api.ConsoleProtocol, r.Header.Get("Upgrade")))
		return
	}
	recent, after, err := consoleQuery(r)
	if err != nil {
		refuse(w, http.StatusBadRequest, err.Error())
		return
	}
	c, err := d.Console.Open(r.Context())
	if err != nil {
		code := http.StatusConflict
		if errors.Is(err, console.ErrElsewhere) {
			code = http.StatusServiceUnavailable
		}
		refuse(w, code, err.Error())
		return
	}
	input, err := console.Input(c.Dir)
	if err != nil { // QEMU has just ended
		refuse(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	// A client that reconnects names the place up to which it has read. With the same QEMU, it
	// continues there. With another QEMU, as after a takeover, it gets the output since that QEMU
	// became the primary.
	place := api.ConsolePlace{Node: s.cfg.Node, PID: c.PID(), At: console.Size(c.Dir)}
	switch {
	case after.Node == place.Node && after.PID == place.PID:
		place.At = after.At
	case after.Node != "":
		place.At = c.Since
	}
	tail, err := console.Follow(c.Dir, place.At)
	var before int64
	if err == nil && after.Node == "" {
		before, err = tail.Recent(recent)
	}
	if err != nil {
		input.Close()
		refuse(w, http.StatusInternalServerError, err.Error())
		return
	}
	place.At = tail.At()
	w.Header().Set(api.HeaderConsolePlace, place.String())
	w.Header().Set(api.HeaderConsoleRecent, strconv.FormatInt(before, 10))
	conn, err := upgradeConnection(w, r, api.ConsoleProtocol)
	if err != nil {
		tail.Close()
		input.Close()
		s.log.Debug().Err(err).Msg("a console was not opened")
		return
	}
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	go func() { c.Wait(ctx); cancel() }()
	defer s.auditSession(r, d, "console")()
	console.Join(ctx, conn, tail, input, d.Console.Typed)
}

// consoleQuery reads where a console's output is to begin: with recent bytes of earlier output, or
// after the place that a reconnecting client has reached.
func consoleQuery(r *http.Request) (recent int64, after api.ConsolePlace, err error) {
	q := r.URL.Query()
	if t := q.Get("recent"); t != "" {
		if recent, err = strconv.ParseInt(t, 10, 64); err != nil || recent < 0 || recent > maxRecent {
			return 0, after, fmt.Errorf("recent %q is not a number of bytes up to %d", t, maxRecent)
		}
	}
	if t := q.Get("after"); t != "" {
		after, err = api.ParseConsolePlace(t)
	}
	return recent, after, err
}

// consoleLog answers with the log of a VM's console. With follow=true, it then keeps sending new
// output.
func (s *Server) consoleLog(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	follow := r.URL.Query().Get("follow") == "true"
	var log io.ReadCloser
	var size int64
	var err error
	if follow {
		log, size, err = console.All(d.Console.Dir)
	} else {
		log, err = console.Log(d.Console.Dir)
	}
	if err != nil {
		refuse(w, http.StatusNotFound, fmt.Sprintf("host %s has no console log of VM %s: %v", s.cfg.Node, d.Name(), err))
		return
	}
	defer log.Close()
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	w.Header().Set("Cache-Control", "no-store")
	if !follow {
		_, _ = io.Copy(w, log) // a client that went away needs no answer
		return
	}
	w.Header().Set(api.HeaderConsoleRecent, strconv.FormatInt(size, 10))
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	defer context.AfterFunc(s.ctx, cancel)()
	defer context.AfterFunc(ctx, func() { log.Close() })()
	go func() { d.Console.Wait(ctx); cancel() }()
	_, _ = io.Copy(flushed{w, http.NewResponseController(w)}, log)
}

// flushed is a writer that sends each write to the client at once.
type flushed struct {
	io.Writer
	c *http.ResponseController
}

func (f flushed) Write(b []byte) (int, error) {
	n, err := f.Writer.Write(b)
	if err == nil {
		err = f.c.Flush()
	}
	return n, err
}

// auditSession writes into the audit log that somebody has opened a VM's console or screen. The
// function that it returns logs the end of that session.
func (s *Server) auditSession(r *http.Request, d *driver.Driver, what string) (end func()) {
	e := api.AuditEntry{Pair: d.Name(), What: what, Who: caller(r), Outcome: "begun"}
	began := time.Now()
	s.audit.Write(e)
	return func() {
		e.Outcome, e.TookMS = "done", time.Since(began).Milliseconds()
		s.audit.Write(e)
	}
}

// upgraded is a connection that has switched from HTTP to another protocol.
type upgraded struct {
	io.Reader // includes the bytes that net/http has buffered after the request
	io.WriteCloser
}

func wantsWebSocket(r *http.Request) bool {
	return strings.EqualFold(r.Header.Get("Upgrade"), "websocket")
}

// upgradeConnection switches the request's connection to a protocol. The web page gets the protocol
// inside a WebSocket, and programs get it directly. After an error, the request has been answered.
func upgradeConnection(w http.ResponseWriter, r *http.Request, protocol string) (io.ReadWriteCloser, error) {
	if !wantsWebSocket(r) {
		return switchProtocol(w, protocol)
	}
	// The check of the origin is skipped here, because package web has made it for every request.
	c, err := websocket.Accept(w, r, &websocket.AcceptOptions{InsecureSkipVerify: true, Subprotocols: []string{"binary"}})
	if err != nil {
		return nil, err
	}
	return websocket.NetConn(context.Background(), c, websocket.MessageBinary), nil
}

// switchProtocol answers with 101 Switching Protocols, and takes the connection over from net/http.
func switchProtocol(w http.ResponseWriter, protocol string) (io.ReadWriteCloser, error) {
	h := w.Header()
	h.Set("Connection", "Upgrade")
	h.Set("Upgrade", protocol)
	conn, buf, err := http.NewResponseController(w).Hijack()
	if err != nil {
		refuse(w, http.StatusHTTPVersionNotSupported, "this connection cannot be upgraded: use HTTP/1.1")
		return nil, err
	}
	answer := http.Response{StatusCode: http.StatusSwitchingProtocols, ProtoMajor: 1, ProtoMinor: 1, Header: h}
	if err = answer.Write(buf); err == nil {
		err = buf.Flush()
	}
	if err != nil {
		conn.Close()
		return nil, err
	}
	return upgraded{buf.Reader, conn}, nil
}
