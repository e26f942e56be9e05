package firewall

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"

	"colod/proxy/netnstest"
)

func TestMain(m *testing.M) { netnstest.Main(m) }

// site is a host whose bridge joins two others, and gives what it carries to the firewall.
type site struct{ host, vm, client *netnstest.NS }

func newSite(t *testing.T) *site {
	s := &site{netnstest.New(t, "host"), netnstest.New(t, "guest"), netnstest.New(t, "client")}
	netnstest.Veth(s.vm, "eth0", s.host, "vm0upbr")
	netnstest.Veth(s.client, "eth0", s.host, "port0")
	s.host.Bridge("br0", "vm0upbr", "port0")
	s.vm.Addr("eth0", "192.0.2.2/24")
	s.client.Addr("eth0", "192.0.2.1/24")
	s.call(t, "1")
	return s
}

func (s *site) call(t *testing.T, on string) {
	s.host.Must(func() error { return os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-iptables", []byte(on), 0) })
}

// reaches reports whether a connection to the VM can be made.
func (s *site) reaches(limit time.Duration) bool {
	l := s.vm.Listen("192.0.2.2:0")
	defer l.Close()
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	c, err := s.client.Dial(ctx, "tcp", l.Addr().String())
	if err == nil {
		c.Close()
	}
	return err == nil
}

func (s *site) look(t *testing.T) (found []Finding) {
	t.Helper()
	s.host.Must(func() (err error) { found, err = Look("br0", Global()); return err })
	return found
}

func ifname(key expr.MetaKey, name string) []expr.Any {
	return []expr.Any{&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: append([]byte(name), 0)}}
}

func join(parts ...[]expr.Any) (out []expr.Any) {
	for _, p := range parts {
		out = append(out, p...)
	}
	return out
}

func does(k expr.VerdictKind) []expr.Any { return []expr.Any{&expr.Counter{}, &expr.Verdict{Kind: k}} }
func jump(to string) []expr.Any          { return []expr.Any{&expr.Verdict{Kind: expr.VerdictJump, Chain: to}} }

// states matches connections in any of the states: 2 established, 4 related, 8 new.
func states(mask byte) []expr.Any {
	return []expr.Any{&expr.Ct{Key: expr.CtKeySTATE, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: []byte{mask, 0, 0, 0}, Xor: make([]byte, 4)},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: make([]byte, 4)}}
}

// port matches TCP's destination port 80, which is none of the test's.
var port = []expr.Any{&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: 2, Len: 2},
	&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{0, 80}}}

// TestFirewall: what is said of the rules is what they do.
func TestFirewall(t *testing.T) {
	bridged := join(ifname(expr.MetaKeyIIFNAME, "br0"), ifname(expr.MetaKeyOIFNAME, "br0"))
	for _, c := range []struct {
		name    string
		policy  nftables.ChainPolicy
		rules   [][]expr.Any
		user    [][]expr.Any // of a chain that rules can jump to
		found   string       // "" or what the finding says
		reaches bool
	}{
		{"no rules", nftables.ChainPolicyAccept, nil, nil, "", true},
		{"Docker's policy", nftables.ChainPolicyDrop, nil, nil, "drops the VM's packets: chain FORWARD of table ip filter has the policy drop", false},
		{"Docker's rules", nftables.ChainPolicyDrop, [][]expr.Any{jump("USER"), join(ifname(expr.MetaKeyOIFNAME, "docker0"), does(expr.VerdictAccept))}, nil, "the policy drop", false},
		{"the cure", nftables.ChainPolicyDrop, [][]expr.Any{join(bridged, does(expr.VerdictAccept))}, nil, "", true},
		{"the cure in a chain of the user's", nftables.ChainPolicyDrop, [][]expr.Any{jump("USER")}, [][]expr.Any{join(bridged, does(expr.VerdictAccept))}, "", true},
		{"known connections only", nftables.ChainPolicyDrop, [][]expr.Any{join(states(2|4), does(expr.VerdictAccept))}, nil, "drops the VM's packets", false},
		{"another bridge's", nftables.ChainPolicyAccept, [][]expr.Any{join(ifname(expr.MetaKeyIIFNAME, "br1"), does(expr.VerdictDrop))}, nil, "", true},
		{"a drop", nftables.ChainPolicyAccept, [][]expr.Any{join(bridged, does(expr.VerdictDrop))}, nil, "rule 1, which drops packets", false},
		{"a drop in a chain of the user's", nftables.ChainPolicyAccept, [][]expr.Any{jump("USER")}, [][]expr.Any{does(expr.VerdictDrop)}, "rule 1, which drops packets (in chain USER)", false},
		{"a port dropped", nftables.ChainPolicyAccept, [][]expr.Any{join(port, does(expr.VerdictDrop))}, nil, "may drop the VM's packets: chain FORWARD of table ip filter has rule 1, which drops packets on a condition", true},
		{"a port accepted", nftables.ChainPolicyDrop, [][]expr.Any{join(port, does(expr.VerdictAccept))}, nil, "may drop", false},
		{"return", nftables.ChainPolicyAccept, [][]expr.Any{jump("USER")}, [][]expr.Any{does(expr.VerdictReturn), does(expr.VerdictDrop)}, "", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSite(t)
			s.host.Must(func() error {
				nf, err := nftables.New()
				if err != nil {
					return err
				}
				table := nf.AddTable(&nftables.Table{Name: "filter", Family: nftables.TableFamilyIPv4})
				chain := nf.AddChain(&nftables.Chain{Name: "FORWARD", Table: table, Type: nftables.ChainTypeFilter,
					Hooknum: nftables.ChainHookForward, Priority: nftables.ChainPriorityFilter, Policy: &c.policy})
				user := nf.AddChain(&nftables.Chain{Name: "USER", Table: table})
				for _, r := range c.user {
					nf.AddRule(&nftables.Rule{Table: table, Chain: user, Exprs: r})
				}
				for _, r := range c.rules {
					nf.AddRule(&nftables.Rule{Table: table, Chain: chain, Exprs: r})
				}
				return nf.Flush()
			})
			found := s.look(t)
			switch {
			case c.found == "" && len(found) > 0, c.found != "" && len(found) != 1:
				t.Errorf("found %v, want %q", found, c.found)
			case c.found != "" && (!strings.Contains(found[0].String(), c.found) || found[0].Cure != "let them pass, at each start of the host: iptables -I FORWARD -i br0 -o br0 -j ACCEPT"):
				t.Errorf("found %v (%s), want %q", found[0], found[0].Cure, c.found)
			}
			limit := 30 * time.Second
			if !c.reaches {
				limit = 300 * time.Millisecond
			}
			if got := s.reaches(limit); got != c.reaches {
				t.Errorf("the guest can be reached: %v", got)
			}
			if s.call(t, "0"); len(s.look(t)) > 0 || !s.reaches(30*time.Second) {
				t.Error("the firewall is said to see, or sees, what the bridge does not give to it")
			}
		})
	}
}

// TestMatch: conditions of iptables that tell bridged packets and connections' states.
func TestMatch(t *testing.T) {
	physdev := func(invert, ask byte) *xt.Unknown {
		u := xt.Unknown(append(make([]byte, 64), invert, ask))
		return &u
	}
	ct := func(mask, invert uint16) *xt.ConntrackMtinfo3 {
		i := &xt.ConntrackMtinfo3{}
		i.MatchFlags, i.InvertFlags, i.StateMask = uint16(xt.ConntrackState), invert, mask
		return i
	}
	comment := xt.Comment("of somebody")
	for _, c := range []struct {
		name string
		info xt.InfoAny
		want answer
	}{
		{"comment", &comment, yes},
		{"physdev", physdev(0, 4), yes}, {"physdev", physdev(4, 4), no}, {"physdev", physdev(0, 1), unknown},
		{"conntrack", ct(2|4, 0), no}, {"conntrack", ct(8, 0), yes}, {"conntrack", ct(2, uint16(xt.ConntrackState)), yes},
		{"tcp", &xt.Tcp{}, unknown},
	} {
		if got := match(&expr.Match{Name: c.name, Info: c.info}, stateNew); got != c.want {
			t.Errorf("%s %+v: %v, want %v", c.name, c.info, got, c.want)
		}
	}
}
