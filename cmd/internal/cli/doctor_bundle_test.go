package cli

import (
	"context"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"colod/compare"
	"colod/coordinator"
	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/internal/frame"
	"colod/internal/test/must"
	"colod/proxy"
)

// TestBundleHasNoSecrets: a site with known passwords, tokens and cookies gives a bundle without
// them, also of settings that have been changed since.
func TestBundleHasNoSecrets(t *testing.T) {
	const secret = "Zq7xKfW2mB9tLr4s"
	site, dir := platformtest.NewSite(t), t.TempDir()
	s := &consoleSite{Site: site, t: t, socket: map[string]string{}, stop: map[string]func(){}}
	cfg := site.Config("a")
	platform := platformtest.NewPlatform(cfg, site.Hosts)
	daemon, err := coordinator.NewDaemon(coordinator.Options{Config: cfg, Version: "test", Platform: platform, Log: zerolog.Nop()})
	must.OK(t, err)
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- daemon.Run(ctx) }()
	t.Cleanup(func() { cancel(); must.OK(t, <-done) })
	s.socket["a"] = cfg.API.Socket
	s.start("b")
	s.await("a", isProtectedOn("a"))

	s.print("a", "password: "+secret+"\n")
	response := []byte("HTTP/1.1 200 OK\r\nSet-Cookie: " + secret + "\r\n\r\n")
	platform.DataPath().Tell(proxy.Diverged{Divergence: compare.Divergence{
		ID: 1, Reason: compare.ReasonPayload, Epoch: 1, Final: true, Exact: true, Key: frame.FlowKey{Kind: frame.KindTCP, GuestPort: 80, PeerPort: 40000, Proto: 6},
		Primary: []byte(secret), Secondary: []byte("other"), PrimaryAround: response, SecondaryAround: response,
	}})
	s.await("a", func(p api.PairStatus) bool { return p.Divergences.Count > 0 && p.Protected() })
	password := filepath.Join(dir, "password")
	must.OK(t, os.WriteFile(password, []byte(secret), 0o600))
	receiver := platformtest.FreeAddr(t)
	s.expect("a", "set mail.to=a@example.org mail.user=a mail.tls=starttls mail.server="+receiver+" mail.password_file="+password+" webhook.url=http://"+receiver+"/"+secret, exitOK, "")
	s.expect("a", "set g vm.args=[-smbios,'type=11,value="+secret+"']", exitOK, "pending")
	s.expect("a", "shutdown g --now", exitOK, "")
	s.expect("a", "start g", exitOK, "")
	s.expect("a", "set g vm.args=[-smbios,'type=11,value=next"+secret+"']", exitOK, "pending")
	s.expect("a", "set g description="+secret, exitOK, "")
	_, out, _ := runLine(t, s.socket["a"], "access create alice --json")
	var made struct{ Token, Line string }
	must.OK(t, json.Unmarshal([]byte(out), &made))

	path := filepath.Join(dir, "bundle.json")
	line := "doctor --qemu /bin/false --bundle " + path
	s.expect("a", line, exitFailed, "The bundle is in")
	s.expect("a", line, exitFailed, "file exists")
	text, err := os.ReadFile(path)
	must.OK(t, err)
	forms := []string{secret, hex.EncodeToString([]byte(secret)), base64.StdEncoding.EncodeToString([]byte(secret))[:20], made.Token, strings.Fields(made.Line)[2], "PRIVATE KEY"}
	for row := range strings.Lines(string(text)) {
		for _, form := range forms {
			if strings.Contains(row, form) {
				t.Errorf("the bundle has %s", row)
			}
		}
	}
	var got struct {
		Findings, Missing []any
		Events            struct{ Entries []any }
		VMs               []struct{ Settings map[string]string }
	}
	must.OK(t, json.Unmarshal(text, &got))
	if len(got.Findings) == 0 || len(got.Events.Entries) == 0 || len(got.Missing) > 0 || len(got.VMs) != 2 {
		t.Fatalf("the bundle lacks something:\n%s", text)
	}
	if settings := got.VMs[0].Settings; settings["mode"] != "lockstep" || settings["vm.args"] != "(hidden)" {
		t.Errorf("the settings are %v", settings)
	}
}
