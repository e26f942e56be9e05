package e2e

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/web"
	"colod/internal/lab"
	"colod/internal/test/must"
)

// signIn makes a token, and returns the variable with which a browser's script signs in.
func signIn(t *testing.T, l *lab.Lab) string {
	t.Helper()
	token, line, err := web.NewToken("browser", web.Operate)
	must.OK(t, err)
	change := api.SiteChange{Set: map[string]string{"api.tokens.browser": strings.TrimPrefix(line, "browser ")}}
	_, err = api.NewClient(l.Socket(status(t, l).Speaker)).ChangeSite(t.Context(), change)
	must.OK(t, err)
	return "COLOD_TOKEN=" + token
}

// tunnel is what ssh -L does: a port of this machine leads to a host's page.sock. It ends with
// the test.
func tunnel(t *testing.T, l *lab.Lab, node string) (url string) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	socket := filepath.Join(filepath.Dir(l.Socket(node)), "page.sock")
	go func() {
		for {
			near, err := ln.Accept()
			if err != nil {
				return
			}
			far, err := net.Dial("unix", socket)
			if err != nil {
				near.Close() // the daemon is away
				continue
			}
			for _, way := range [][2]net.Conn{{near, far}, {far, near}} {
				go func() {
					_, _ = io.Copy(way[0], way[1]) // its end is the other side's business
					way[0].Close()
					way[1].Close()
				}()
			}
		}
	}()
	return fmt.Sprintf("http://%s/", ln.Addr())
}
