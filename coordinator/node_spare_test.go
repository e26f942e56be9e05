package coordinator

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/arbiter/etcd"
	"colod/coordinator/registry"
	"colod/coordinator/server"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestDescribedByTheNode: what a client of etcd writes there about a guest does not decide what a
// spare node starts, unless the guest's node has an older release.
func TestDescribedByTheNode(t *testing.T) {
	need.Time(t)
	for _, older := range []bool{false, true} {
		if older {
			now := server.PassedOn
			server.PassedOn = slices.DeleteFunc(slices.Clone(now), func(what string) bool { return what == "description" })
			t.Cleanup(func() { server.PassedOn = now })
		}
		p := newTestPair(t)
		c := p.startEtcd()
		p.start("a")
		f, err := c.Client("client")
		must.OK(t, err)
		client, err := etcd.Open(t.Context(), etcd.Config{Endpoints: c.Endpoints(), TLS: etcd.TLS{CA: f.CA, Cert: f.Cert, Key: f.Key}})
		must.OK(t, err)
		defer client.Close()
		var spec registry.Spec
		must.Come(t, "the description in etcd", func() bool {
			spec, err = client.Spec(t.Context(), "g")
			return err == nil && spec.Pair == "g"
		})
		spec.Config = bytes.Replace(spec.Config, []byte(`"grace":"1s"`), []byte(`"grace":"7s"`), 1)
		must.OK(t, client.PutSpec(t.Context(), spec))
		p.start("c")
		p.await("a", "protection by the spare node", func(s api.PairStatus) bool { return s.State == "protected" && s.Standby == "c" })
		if got, want := p.nodes["c"].node.Driver("g").Config().VM.Grace.D(), map[bool]time.Duration{false: time.Second, true: 7 * time.Second}[older]; got != want {
			t.Errorf("node a with an older release: %t; the guest there has %s to shut down, want %s", older, got, want)
		}
		for _, n := range []string{"c", "a"} {
			p.nodes[n].stop(t)
		}
	}
}
