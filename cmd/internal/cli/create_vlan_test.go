package cli

import (
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
)

func TestCreateInVLAN(t *testing.T) {
	s := newProtectSite(t)
	t.Chdir(s.dir)
	for _, c := range []struct{ words, refusal, vlan string }{
		{"web --vlan 4095", "--vlan: ", ""},
		{"web --vlan 100", "", "100"},
		{"db", "the VM web has VLAN 100", ""},
		{"db --vlan none", "", "[]"},
		{"fw --vlan 10,20-29", "", "[10, 20-29]"},
	} {
		code, out, said := runLine(t, "api.sock", "create "+c.words+" --image web1.img --config a.yaml --to images")
		if (code == exitOK) != (c.refusal == "") || !strings.Contains(said, c.refusal) {
			t.Fatalf("%s: exit status %d, %s%s", c.words, code, out, said)
		}
		if code != exitOK {
			continue
		}
		cfg, err := config.Load("b.yaml")
		must.OK(t, err)
		if got := cfg.Pairs[len(cfg.Pairs)-1].Network.VLAN.String(); got != c.vlan {
			t.Errorf("%s: the VLAN is %s", c.words, got)
		}
	}
}
