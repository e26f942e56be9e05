package report

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// This file names the cause of a divergence in MQTT. inMQTT and inBroker are finders (classify.go):
// each looks at the Evidence, both copies' bytes around the first difference at e.At, and returns a
// cause and whether it applies. "Another order" (KindOrder) means that the copies have served their
// clients in different orders.

// Types of packet (MQTT 3.1.1 and 5.0, section 2).
const (
	mqttConnAck = 2
	mqttPublish = 3
	mqttPubRel  = 6
)

// maxMQTTPackets bounds the packets that are read from one place on.
const maxMQTTPackets = 64

// mqttPacket is a control packet in the evidence, which may end before the packet does.
type mqttPacket struct {
	kind      byte
	topic     []byte
	content   []byte // of a PUBLISH: behind the packet identifier, which a broker counts as it sends
	body, end int    // where the content begins and ends
	whole     bool
}

// inMQTT names a difference between two MQTT packets. A broker passes on what clients have sent, so
// another packet in the same place is most likely another order. It is sure if each side has the
// other's packet later.
func inMQTT(e *Evidence) (Cause, bool) {
	if e.Flow.Service != "mqtt" {
		return Cause{}, false
	}
	for start := max(0, e.At-swapWindow); start <= e.At; start++ {
		p, s := readMQTT(e.Primary, start, e.At), readMQTT(e.Secondary, start, e.At)
		if len(p) == 0 || len(s) == 0 {
			continue
		}
		first := p[0]
		switch {
		case !first.equal(s[0]) && slices.ContainsFunc(s[1:], first.equal) && slices.ContainsFunc(p[1:], s[0].equal):
			return cause(KindOrder, "", true), true
		case bytes.HasPrefix(first.topic, []byte("$SYS/")) && bytes.Equal(first.topic, s[0].topic):
			return cause(KindStatistics, "", false), true
		case first.kind == mqttConnAck: // with a client identifier that the broker has drawn
			return cause(KindSession, "", false), true
		case e.Flow.Outgoing && first.kind == mqttPublish && e.At >= first.body: // the VM's own values
			return e.within(first.body, first.end).plain()
		}
		return cause(KindOrder, "", false), true
	}
	return Cause{}, false
}

// inBroker is for a broker's packets whose header is cut or out of sight. Times and tokens in them
// are those of its clients, so what the bytes look like says nothing about the cause.
func inBroker(e *Evidence) (Cause, bool) {
	return cause(KindOrder, "", false), e.Flow.Service == "mqtt" && !e.Flow.Outgoing
}

func (p mqttPacket) equal(o mqttPacket) bool {
	return p.whole && o.whole && p.kind == o.kind && bytes.Equal(p.topic, o.topic) && bytes.Equal(p.content, o.content)
}

// readMQTT follows the packets from start on, and returns the one that contains at and those behind
// it. It returns none if anything up to that one is not a packet.
func readMQTT(b []byte, start, at int) (packets []mqttPacket) {
	for start < len(b) && len(packets) < maxMQTTPackets {
		p, ok := parseMQTT(b, start)
		if !ok {
			if len(packets) > 0 { // the evidence ends with a segment, which may be anywhere in a header
				break
			}
			return nil
		}
		if p.end > at {
			packets = append(packets, p)
		}
		start = p.end
	}
	return packets
}

// parseMQTT reads the packet at start: type and flags, the remaining length in groups of seven
// bits, and for a PUBLISH the topic and the packet identifier.
func parseMQTT(b []byte, start int) (p mqttPacket, ok bool) {
	length, n := binary.Uvarint(b[start+1 : min(len(b), start+5)])
	if n <= 0 {
		return p, false
	}
	flags := b[start] & 15
	p.kind, p.body = b[start]>>4, start+1+n
	p.end = p.body + int(length)
	p.whole = p.end <= len(b)
	switch p.kind {
	case mqttPublish:
		if p.body+2 > len(b) || flags&6 == 6 {
			return p, false
		}
		topicEnd := p.body + 2 + int(binary.BigEndian.Uint16(b[p.body:]))
		if topicEnd > min(p.end, len(b)) {
			return p, false
		}
		p.topic, p.body = b[p.body+2:topicEnd], topicEnd
		if flags&6 != 0 { // QoS 1 or 2
			p.body += 2
		}
		ok = p.body <= p.end && !bytes.ContainsFunc(p.topic, func(r rune) bool { return r < ' ' })
	case mqttPubRel:
		ok = flags == 2 && length >= 2 && length <= 4
	case 4, 5, 7: // PUBACK, PUBREC, PUBCOMP
		ok = flags == 0 && length >= 2 && length <= 4
	case mqttConnAck: // its first byte has one flag only, which tells it from two spaces
		ok = flags == 0 && length >= 2 && p.whole && b[p.body] <= 1
	case 9, 11: // SUBACK, UNSUBACK
		ok = flags == 0 && length >= 2 && p.whole
	case 12, 13: // PINGREQ, PINGRESP
		ok = flags == 0 && length == 0
	}
	if ok && p.whole {
		p.content = b[p.body:p.end]
	}
	return p, ok
}
