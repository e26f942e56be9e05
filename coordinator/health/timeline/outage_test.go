package timeline

import (
	"strings"
	"testing"
	"time"
)

// TestLastOutage: what the banner says after a takeover and what follows it an hour later.
func TestLastOutage(t *testing.T) {
	const moved = "g moved to host b, because host a stopped answering."
	lose := func(host string) Fact { return Fact{Kind: HostDown, Host: host, About: host} }
	start := func(vm string) Fact { return Fact{Kind: Started, VM: vm, Host: "b", About: "b"} }
	down, missing := Fact{Kind: Down, VM: "g", Host: "b", Cause: QEMUKeepsEnding, CauseHost: "b"}, Fact{Kind: Missing, VM: "g"}
	for name, c := range map[string]struct {
		later []Fact
		want  string
	}{
		"nothing":                   {nil, moved + stayedOpen},
		"the secondary is lost":     {[]Fact{lose("a"), {Kind: Unprotected, VM: "g"}}, moved + stayedOpen},
		"a reboot on request":       {[]Fact{{Kind: Reset, VM: "g", Cause: Request}}, moved},
		"a shutdown and a start":    {[]Fact{{Kind: Stopped, VM: "g", Cause: Request}, lose("b"), start("g")}, moved},
		"the VM stays down":         {[]Fact{down}, "g stopped running on host b, because its QEMU on host b failed repeatedly."},
		"somebody starts it":        {[]Fact{down, {Kind: Started, VM: "g", Host: "b"}}, "g started on host b. It was down for 1.0 s."},
		"its only host is missing":  {[]Fact{missing}, "g has no running copy on another host, and may be down."},
		"its only host was cut off": {[]Fact{missing, {Kind: Protected, VM: "g"}}, moved + stayedOpen},
		"no power, and two VMs start": {[]Fact{lose("b"), start("g"), start("h")}, "g started on host b, because it had gone down with host b. It was down for 1.0 s.|" +
			"h started on host b, because it had gone down with host b. It was down for 2.0 s."},
	} {
		var all []Entry
		for i, f := range append([]Fact{{Kind: Moved, VM: "g", Host: "b", Cause: HostLost, CauseHost: "a"}}, c.later...) {
			e := Describe(f)
			e.Host, e.Time = "b", time.Unix(int64(min(i, 1)*3600+i), 0)
			all = append(all, e)
		}
		var got []string
		for _, e := range FindLastOutage(Complete(all), "") {
			got = append(got, e.What+e.Rest)
		}
		if got := strings.Join(got, "|"); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
		if other := FindLastOutage(Complete(all), "other"); other != nil {
			t.Errorf("%s: another VM has %+v", name, other)
		}
	}
}
