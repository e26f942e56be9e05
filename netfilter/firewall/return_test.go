package firewall

import (
	"io"
	"net"
	"os"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"

	"colod/internal/sys/hostnet"
	"colod/internal/test/must"
)

// dropInvalid gives the host the first rule of Proxmox VE's firewall, with connections in a zone.
func (s *site) dropInvalid(zone byte) {
	s.host.Must(func() error {
		nf, err := nftables.New()
		if err != nil {
			return err
		}
		table := nf.AddTable(&nftables.Table{Name: "filter", Family: nftables.TableFamilyINet})
		add := func(name string, hook *nftables.ChainHook, priority *nftables.ChainPriority, rule []expr.Any) {
			chain := nf.AddChain(&nftables.Chain{Name: name, Table: table, Type: nftables.ChainTypeFilter, Hooknum: hook, Priority: priority})
			nf.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: rule})
		}
		add("FORWARD", nftables.ChainHookForward, nftables.ChainPriorityFilter, join(states(stateInvalid), does(expr.VerdictDrop)))
		add("ZONE", nftables.ChainHookPrerouting, nftables.ChainPriorityRaw,
			[]expr.Any{&expr.Immediate{Register: 1, Data: []byte{zone, 0}}, &expr.Ct{Key: expr.CtKeyZONE, Register: 1, SourceRegister: true}})
		return nf.Flush()
	})
}

func (s *site) sysctl(name, value string) {
	s.host.Must(func() error { return os.WriteFile("/proc/sys/net/"+name, []byte(value), 0) })
}

// TestConnectionReturns: a connection that has gone on unseen hangs at the firewall, until the host
// forgets its sequence numbers.
func TestConnectionReturns(t *testing.T) {
	for name, c := range map[string]struct {
		address, tables string
		zone            byte
	}{
		"IPv4": {"192.0.2.2", "iptables", 0}, "IPv6": {"2001:db8::2", "ip6tables", 0}, "in a zone": {"192.0.2.2", "iptables", 7},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t)
			s.vm.Addr("eth0", "2001:db8::2/64")
			s.client.Addr("eth0", "2001:db8::1/64")
			s.dropInvalid(c.zone)
			watch := func(on string) { s.sysctl("bridge/bridge-nf-call-"+c.tables, on) }
			watch("1")
			l := s.vm.Listen(net.JoinHostPort(c.address, "0"))
			defer l.Close()
			client, err := s.client.Dial(t.Context(), "tcp", l.Addr().String())
			must.OK(t, err)
			defer client.Close()
			vm, err := l.Accept()
			must.OK(t, err)
			defer vm.Close()
			go io.Copy(vm, vm)
			echo := func(limit time.Duration) error {
				client.SetDeadline(time.Now().Add(limit))
				client.Write([]byte{1})
				_, err := client.Read([]byte{0})
				return err
			}
			watch("0") // the VM is on another host
			for range 10 {
				must.OK(t, echo(time.Minute))
			}
			if watch("1"); echo(300*time.Millisecond) == nil {
				t.Fatal("the old entry does no harm, so this shows nothing")
			}
			s.host.Must(hostnet.ForgetSequences)
			for range 10 {
				must.OK(t, echo(time.Minute))
			}
		})
	}
}

// TestInvalidPackets: such a rule is named. It is a fault if Linux picks up no connection in its
// middle.
func TestInvalidPackets(t *testing.T) {
	s := newSite(t)
	s.dropInvalid(0)
	for loose, isCertain := range map[string]bool{"1": false, "0": true} {
		s.sysctl("netfilter/nf_conntrack_tcp_loose", loose)
		if found := s.look(t); len(found) != 1 || found[0].Certain != isCertain {
			t.Errorf("nf_conntrack_tcp_loose=%s: %+v", loose, found)
		}
	}
}
