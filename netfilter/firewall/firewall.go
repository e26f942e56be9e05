// Package firewall tells whether the host's firewall drops what a bridge carries between a VM and
// its clients.
//
// Docker and Kubernetes load br_netfilter and set net.bridge.bridge-nf-call-iptables. Frames that a
// bridge forwards then meet the host's rules for forwarded packets (hook forward), as if they came
// in by the bridge and went out by it. Docker's policy there is to drop. Rules that let only known
// connections pass drop those that a takeover has brought to this host.
//
// The rules are followed for the first packet of a connection that is new to the host, and for an
// invalid packet. If a condition is not understood, such as a port, it stays open whether the
// packet meets that condition.
//
// google/nftables reads the rules, so the host does not need the program nft.
package firewall

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/xt"
	"golang.org/x/sys/unix"
)

// Finding is a chain of rules that drops the VM's packets.
type Finding struct {
	Family  string // ip, ip6 or inet
	Table   string
	Chain   string
	Certain bool   // false: it depends on something that is not known here
	Why     string // the rule or policy in words
	Cure    string
}

func (f Finding) String() string {
	verb := "may drop"
	if f.Certain {
		verb = "drops"
	}
	return fmt.Sprintf("the host's firewall %s the VM's packets: chain %s of table %s %s has %s", verb, f.Chain, f.Family, f.Table, f.Why)
}

// Families are those whose packets the bridge gives to the firewall.
type Families struct{ IPv4, IPv6 bool }

// Global reads the settings that hold for every bridge of the calling thread's network namespace.
func Global() Families {
	on := func(name string) bool {
		text, err := os.ReadFile("/proc/sys/net/bridge/bridge-nf-call-" + name)
		return err == nil && strings.TrimSpace(string(text)) != "0"
	}
	return Families{on("iptables"), on("ip6tables")}
}

// Look follows the rules of the calling thread's network namespace for a VM on a bridge.
func Look(bridge string, of Families) ([]Finding, error) {
	if !of.IPv4 && !of.IPv6 {
		return nil, nil
	}
	c, err := nftables.New(nftables.AsLasting())
	if err != nil {
		return nil, fmt.Errorf("read the firewall's rules: %w", err)
	}
	defer c.CloseLasting()
	w := walk{conn: c, bridge: bridge}
	if w.chains, err = c.ListChains(); err != nil {
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.EOPNOTSUPP) { // a kernel without nftables
			return legacy(of), nil
		}
		return nil, fmt.Errorf("list the firewall's chains: %w", err)
	}
	var out []Finding
	for _, ch := range w.chains {
		if ch.Hooknum == nil || *ch.Hooknum != *nftables.ChainHookForward || !concerns(ch.Table.Family, of) {
			continue
		}
		end, why, err := w.follow(ch, stateNew)
		passesNew := end == passed
		if err == nil && passesNew {
			end, why, err = w.follow(ch, stateInvalid)
		}
		if err != nil {
			return nil, err
		}
		if end == passed {
			continue
		}
		f := Finding{Family: family(ch.Table.Family), Table: ch.Table.Name, Chain: ch.Name, Certain: end == lost, Why: why}
		if f.Cure = cure(f, bridge); passesNew {
			f.explainInvalid()
		}
		out = append(out, f)
	}
	return append(out, legacy(of)...), nil
}

// explainInvalid completes the finding of a chain that drops only invalid packets.
func (f *Finding) explainInvalid() {
	f.Why += ", if connection tracking calls them invalid"
	if text, _ := os.ReadFile("/proc/sys/net/netfilter/nf_conntrack_tcp_loose"); strings.TrimSpace(string(text)) == "0" {
		f.Why += ", as it does after a takeover"
		f.Cure = "set the sysctl net.netfilter.nf_conntrack_tcp_loose to 1, or " + f.Cure
		return
	}
	f.Certain, f.Cure = false, "nothing, because colod keeps the connections of a returning VM valid; if one still hangs, "+f.Cure
}

// follow returns what a base chain does with a packet in this state.
func (w *walk) follow(ch *nftables.Chain, state uint16) (outcome, string, error) {
	w.state, w.doubt, w.hope = state, "", false
	end, why, err := w.chain(ch, 0)
	if end == open {
		end = passed
		if ch.Policy != nil && *ch.Policy == nftables.ChainPolicyDrop {
			end, why = w.dropped("the policy drop")
		}
	}
	if end == passed && w.doubt != "" {
		end, why = doubtful, w.doubt
	}
	return end, why, err
}

func concerns(f nftables.TableFamily, of Families) bool {
	return f == nftables.TableFamilyINet || f == nftables.TableFamilyIPv4 && of.IPv4 || f == nftables.TableFamilyIPv6 && of.IPv6
}

func family(f nftables.TableFamily) string {
	return map[nftables.TableFamily]string{nftables.TableFamilyIPv4: "ip", nftables.TableFamilyIPv6: "ip6", nftables.TableFamilyINet: "inet"}[f]
}

// legacy are tables of the older iptables, whose rules are not read.
func legacy(of Families) (out []Finding) {
	for _, t := range []struct {
		on                 bool
		file, family, tool string
	}{{of.IPv4, "ip_tables_names", "ip", "iptables-legacy"}, {of.IPv6, "ip6_tables_names", "ip6", "ip6tables-legacy"}} {
		text, err := os.ReadFile("/proc/thread-self/net/" + t.file)
		if t.on && err == nil && slices.Contains(strings.Fields(string(text)), "filter") {
			out = append(out, Finding{Family: t.family, Table: "filter", Chain: "FORWARD", Why: "rules of " + t.tool + ", which colod does not read",
				Cure: "see `" + t.tool + " -S FORWARD`"})
		}
	}
	return out
}

// cure lets the packets pass in the chain that drops them.
func cure(f Finding, bridge string) string {
	tool := map[string]string{"ip": "iptables", "ip6": "ip6tables"}[f.Family]
	rule := fmt.Sprintf("nft insert rule %s %s %s iifname %s oifname %s accept", f.Family, f.Table, f.Chain, bridge, bridge)
	if tool != "" && f.Table == "filter" && f.Chain == "FORWARD" {
		rule = fmt.Sprintf("%s -I FORWARD -i %s -o %s -j ACCEPT", tool, bridge, bridge)
	}
	return "let them pass, at each start of the host: " + rule
}

// outcome of a chain for the packet.
type outcome int

const (
	open     outcome = iota // the chain's end was reached
	passed                  // accepted
	lost                    // dropped
	doubtful                // dropped, unless a condition that is not understood saves it
)

type walk struct {
	conn   *nftables.Conn
	chains []*nftables.Chain
	bridge string
	state  uint16 // of the packet's connection
	doubt  string // a rule that may have dropped the packet before
	hope   bool   // a rule may have accepted it before
}

// dropped is the outcome of a drop that the packet comes to for certain, unless an earlier rule has
// accepted it.
func (w *walk) dropped(why string) (outcome, string) {
	if w.hope {
		return doubtful, why
	}
	return lost, why
}

// maxDepth is as deep as the kernel lets rules jump (NFT_JUMP_STACK_SIZE).
const maxDepth = 16

// chain follows one chain.
func (w *walk) chain(c *nftables.Chain, depth int) (outcome, string, error) {
	if depth > maxDepth {
		return open, "", nil
	}
	rules, err := w.conn.GetRules(c.Table, c)
	if err != nil {
		return open, "", fmt.Errorf("list the rules of chain %s: %w", c.Name, err)
	}
	for i, r := range rules {
		met, end := w.meets(r.Exprs)
		if met == no || end == nil {
			continue
		}
		name := fmt.Sprintf("rule %d, which drops packets", i+1)
		if depth > 0 {
			name += " (in chain " + c.Name + ")"
		}
		switch end.Kind {
		case expr.VerdictAccept:
			if met == yes {
				return passed, "", nil
			}
			w.hope = true
		case expr.VerdictDrop:
			if met == yes {
				o, why := w.dropped(name)
				return o, why, nil
			}
			w.doubt = name + " on a condition"
		case expr.VerdictReturn:
			if met == yes {
				return open, "", nil
			}
		case expr.VerdictJump, expr.VerdictGoto:
			i := slices.IndexFunc(w.chains, func(o *nftables.Chain) bool {
				return o.Name == end.Chain && o.Table.Name == c.Table.Name && o.Table.Family == c.Table.Family
			})
			if i < 0 {
				continue
			}
			o, why, err := w.chain(w.chains[i], depth+1)
			switch {
			case err != nil:
				return open, "", err
			case met == yes && (o != open || end.Kind == expr.VerdictGoto):
				return o, why, nil
			case o == passed:
				w.hope = true
			case o != open:
				w.doubt = why
			}
		}
	}
	return open, "", nil
}

// answer says whether the packet meets a condition.
type answer int

const (
	yes answer = iota
	no
	unknown
)

// States of a connection, as rules of nftables and of iptables have them (NF_CT_STATE_BIT,
// XT_CONNTRACK_STATE_BIT).
const stateInvalid, stateNew = 1, 8

// meets says whether the packet meets all conditions of a rule, and what the rule does then; nil if
// it decides nothing.
func (w *walk) meets(exprs []expr.Any) (met answer, end *expr.Verdict) {
	also := func(a answer) {
		if met != no && a != yes {
			met = a
		}
	}
	registers := map[uint32][]byte{} // those whose value is known
	for _, e := range exprs {
		switch e := e.(type) {
		case *expr.Meta:
			if delete(registers, e.Register); !e.SourceRegister && (e.Key == expr.MetaKeyIIFNAME || e.Key == expr.MetaKeyOIFNAME) {
				registers[e.Register] = append([]byte(w.bridge), make([]byte, unix.IFNAMSIZ-len(w.bridge))...)
			}
		case *expr.Ct:
			if delete(registers, e.Register); !e.SourceRegister && e.Key == expr.CtKeySTATE {
				registers[e.Register] = binary.NativeEndian.AppendUint32(nil, uint32(w.state))
			}
		case *expr.Bitwise:
			v := slices.Clone(registers[e.SourceRegister])
			delete(registers, e.DestRegister)
			if len(v) == 0 || len(v) != len(e.Mask) || len(v) != len(e.Xor) {
				continue
			}
			for i := range v {
				v[i] = v[i]&e.Mask[i] ^ e.Xor[i]
			}
			registers[e.DestRegister] = v
		case *expr.Cmp:
			v, known := registers[e.Register]
			if !known || len(e.Data) > len(v) || e.Op != expr.CmpOpEq && e.Op != expr.CmpOpNeq {
				also(unknown)
			} else if bytes.Equal(v[:len(e.Data)], e.Data) != (e.Op == expr.CmpOpEq) {
				also(no)
			}
		case *expr.Match:
			also(match(e, w.state))
		case *expr.Reject:
			end = &expr.Verdict{Kind: expr.VerdictDrop}
		case *expr.Target:
			if e.Name == "REJECT" {
				end = &expr.Verdict{Kind: expr.VerdictDrop}
			}
		case *expr.Verdict:
			end = e
		case *expr.Counter, *expr.Log, *expr.Immediate:
		default:
			also(unknown)
		}
	}
	return met, end
}

// match understands some of iptables' conditions.
func match(m *expr.Match, state uint16) answer {
	states := func(match, invert uint16, mask uint16) answer {
		switch {
		case match&^uint16(xt.ConntrackState|xt.ConntrackStateAlias) != 0:
			return unknown
		case (mask&state != 0) == (invert&uint16(xt.ConntrackState|xt.ConntrackStateAlias) != 0):
			return no
		}
		return yes
	}
	switch i := m.Info.(type) {
	case *xt.Comment:
		return yes
	case *xt.ConntrackMtinfo2:
		return states(i.MatchFlags, i.InvertFlags, i.StateMask)
	case *xt.ConntrackMtinfo3:
		return states(i.MatchFlags, i.InvertFlags, i.StateMask)
	case *xt.Unknown:
		// struct xt_physdev_info: four names, then what is inverted, then what is asked; 4 is
		// --physdev-is-bridged.
		const names, bridged = 4 * unix.IFNAMSIZ, 4
		if b := []byte(*i); m.Name == "physdev" && len(b) > names+1 && b[names+1] == bridged {
			if b[names]&bridged != 0 {
				return no
			}
			return yes
		}
	}
	return unknown
}
