package cli

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/admin/protect"
	"colod/coordinator/config"
	"colod/internal/test/must"
)

// addWeb1 adds the disk image of the site as a VM, by one of the two commands.
func (s *protectSite) addWeb1(command string, more ...string) (int, string) {
	s.t.Chdir(s.dir)
	words := map[string]string{"create": "create web1 --image web1.img", "protect": "protect ./web1.img --yes"}[command]
	args := append(strings.Fields(words+" --socket api.sock --config a.yaml --to images"), more...)
	var said bytes.Buffer
	return execute(s.t.Context(), "", args, &said, &said), said.String()
}

func TestSignOfLife(t *testing.T) {
	defer func(usual time.Duration) { protect.LifeTimeout = usual }(protect.LifeTimeout)
	for _, c := range []struct {
		vm, flag string
		limit    time.Duration // an hour where the command must not wait for it
		code     int
		want     []string
	}{
		{"frames", "", time.Hour, exitOK, []string{"has sent its first network frames"}},
		{"frames", "--json", time.Hour, exitOK, []string{`"alive":true`, `"frames":3`}},
		{"silent", "", time.Second, exitOK, []string{"no sign of life", "its console is: Booting Debian\n", "colod console web1"}},
		{"silent", "--json", 0, exitOK, []string{`"alive":false`}},
		{"off", "", time.Hour, 1, []string{"has switched itself off", "colod start web1"}},
		{"off-later", "", time.Hour, 1, []string{"has switched itself off", "colod start web1"}},
	} {
		for _, command := range []string{"create", "protect"} {
			t.Run(command+"/"+c.vm+c.flag, func(t *testing.T) {
				s := newProtectSite(t)
				s.write(c.vm, "")
				protect.LifeTimeout = c.limit
				code, said := s.addWeb1(command, strings.Fields(c.flag)...)
				for _, want := range c.want {
					if code != c.code || !strings.Contains(said, want) {
						t.Errorf("exit status %d, %s\nwant %d, %q", code, said, c.code, want)
					}
				}
				if !s.has("images/web1.qcow2") || !strings.Contains(s.read("a.yaml"), "web1") {
					t.Errorf("a VM that has run is gone: %s", said)
				}
			})
		}
	}
}

func TestNewVMGetsSharedSpeculationFlags(t *testing.T) {
	for _, c := range []struct{ a, b, flag, want string }{
		{"pcid spec-ctrl md-clear rdctl-no", "md-clear pcid ssbd", "", "qemu64,+pcid,+md-clear"},
		{"pcid", "", "", "qemu64"}, // host b names no flags
		{"pcid kvm=off", "pcid kvm=off", "", "qemu64,+pcid"},
		{"pcid", "pcid", "--cpu=Nehalem", "Nehalem"},
	} {
		t.Run(c.want, func(t *testing.T) {
			s := newProtectSite(t)
			s.write("flags-a", c.a)
			s.write("flags-b", c.b)
			if code, said := s.addWeb1("create", strings.Fields(c.flag)...); code != exitOK {
				t.Fatal(said)
			}
			cfg, err := config.Load("b.yaml")
			must.OK(t, err)
			if got := cfg.Pairs[0].VM.CPU; got != c.want {
				t.Errorf("the VM has the processor %s, want %s", got, c.want)
			}
		})
	}
}

func TestMovedVMKeepsSharedSpeculationFlags(t *testing.T) {
	s := newProtectSite(t)
	s.write("100.conf", strings.Replace(s.read("100.conf"), "cpu: qemu64", "cpu: qemu64,flags=+spec-ctrl;+md-clear", 1))
	s.write("flags-a", "pcid spec-ctrl md-clear")
	s.write("flags-b", "pcid spec-ctrl")
	code, said := s.protect(t.Context(), "100", "--yes")
	if code != exitOK || !strings.Contains(s.read("b.yaml"), `"qemu64,+spec-ctrl"`) || !strings.Contains(said, "not carried over: md-clear") {
		t.Errorf("exit status %d, %s\n%s", code, said, s.read("b.yaml"))
	}
}
