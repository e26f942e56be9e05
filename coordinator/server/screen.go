package server

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/driver/console"
)

// screen serves a VM's screen and keyboard by VNC, on an upgraded connection. Programs get VNC's
// bytes directly, and the web page gets them inside a WebSocket.
func (s *Server) screen(w http.ResponseWriter, r *http.Request, d *driver.Driver) {
	protocol := strings.ToLower(r.Header.Get("Upgrade"))
	if protocol != api.ScreenProtocol && protocol != "websocket" {
		w.Header().Set("Upgrade", api.ScreenProtocol+", websocket")
		refuse(w, http.StatusUpgradeRequired, "a screen needs a connection that is upgraded to "+api.ScreenProtocol+" or websocket")
		return
	}
	screen, err := d.Console.OpenScreen(r.Context())
	if err != nil {
		code := http.StatusServiceUnavailable
		if errors.Is(err, console.ErrNoScreen) {
			code = http.StatusConflict
		}
		refuse(w, code, err.Error())
		return
	}
	viewer, err := upgradeConnection(w, r, api.ScreenProtocol)
	if err != nil {
		screen.Close()
		s.log.Debug().Err(err).Msg("a screen was not opened")
		return
	}
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	go func() { screen.Wait(ctx); cancel() }()
	defer s.auditSession(r, d, "screen")()
	join(ctx, viewer, screen, d.Console.Typed)
}

// join copies between a viewer and a screen until one of them ends, or ctx does. It calls typed
// whenever the viewer has sent input to the VM.
func join(ctx context.Context, viewer, screen io.ReadWriteCloser, typed func()) {
	hangUp := func() {
		screen.Close()
		viewer.Close()
	}
	defer context.AfterFunc(ctx, hangUp)()
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = io.Copy(viewer, screen) // the end of either is no fault
		hangUp()
	}()
	_, _ = io.Copy(&watched{Writer: screen, typed: typed}, viewer)
	hangUp()
	<-ended
}

// watched is a writer that passes a viewer's bytes on to the screen, and calls typed when they
// contain input for the VM.
type watched struct {
	io.Writer
	viewer viewerParser
	typed  func()
}

func (w *watched) Write(b []byte) (int, error) {
	n, err := w.Writer.Write(b)
	if w.viewer.Sent(b[:n]) {
		w.typed()
	}
	return n, err
}
