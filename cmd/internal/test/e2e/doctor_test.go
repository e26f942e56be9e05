package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/admin/doctor"
	"colod/coordinator/config"
	"colod/deploy/lab"
	"colod/internal/test/must"
)

// TestDoctorTimesTheWitness puts 80 ms between a host and its witness.
func TestDoctorTimesTheWitness(t *testing.T) {
	beside(t)
	l := up(t, "doctor", lab.Options{Witness: "etcd", Members: 1})
	path := filepath.Join(l.Dir(), lab.HostA, "colod.yaml")
	cfg, err := config.Load(path)
	must.OK(t, err)
	near, err := url.Parse(cfg.Arbiter.Etcd.Endpoints[0])
	must.OK(t, err)
	far := fmt.Sprintf(`"https://%s"], server_name: %s`, delayServer(t, l, near.Host, 80*time.Millisecond), near.Hostname())
	path += ".far"
	must.OK(t, os.WriteFile(path, []byte(strings.Replace(readFile(strings.TrimSuffix(path, ".far")), fmt.Sprintf("%q]", near), far, 1)), 0o600))

	out, _ := l.Command(t.Context(), lab.HostA, program, "doctor", "--json", "--config", path).Output() // the lab may lack other things
	var got struct{ Findings []doctor.Finding }
	must.OK(t, json.Unmarshal(out, &got))
	warns := func(f doctor.Finding) bool {
		return f.Check == "witness" && f.Level == doctor.Note && strings.Contains(f.What, "a takeover waits for up to four")
	}
	timesDisk := func(f doctor.Finding) bool { return f.Check == "state_dir" }
	if !slices.ContainsFunc(got.Findings, warns) || !slices.ContainsFunc(got.Findings, timesDisk) {
		t.Errorf("%s", out)
	}
}

// delayServer returns an address on host a that leads to a server, and delays its answers.
func delayServer(t *testing.T, l *lab.Lab, server string, delay time.Duration) net.Addr {
	var door net.Listener
	must.OK(t, l.In(lab.HostA, func() (err error) { door, err = net.Listen("tcp", "127.0.0.1:0"); return err }))
	t.Cleanup(func() { door.Close() })
	go func() {
		for {
			client, err := door.Accept()
			if err != nil {
				return
			}
			var to net.Conn
			if l.In(lab.HostA, func() (err error) { to, err = net.Dial("tcp", server); return err }) != nil {
				client.Close()
				continue
			}
			go func() { _, _ = io.Copy(to, client); to.Close() }()
			go func() { _, _ = io.Copy(lateWriter{client, delay}, to); client.Close() }()
		}
	}()
	return door.Addr()
}

type lateWriter struct {
	to    io.Writer
	delay time.Duration
}

func (w lateWriter) Write(b []byte) (int, error) {
	time.Sleep(w.delay)
	return w.to.Write(b)
}
