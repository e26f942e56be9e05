package line

import (
	"net"
	"slices"
	"testing"

	"github.com/google/gopacket"
	"github.com/google/gopacket/layers"

	"colod/internal/test/must"
)

func TestHoleStaysOpen(t *testing.T) {
	const nearPort = 1234
	h := holes{}
	for i, step := range []struct {
		from, size           int
		seq, ack             uint32
		isLost, isRecovering bool
	}{
		{from: near, ack: 100},
		{from: far, seq: 0, size: 100, isLost: true}, // the receiver already has it
		{from: near, ack: 100},
		{from: far, seq: 100, size: 100, isLost: true},
		{from: far, seq: 200, size: 100},
		{from: near, ack: 100},
		{from: far, seq: 0, size: 100},
		{from: far, seq: 50, size: 100, isLost: true, isRecovering: true},
		{from: far, seq: 300, size: 100, isRecovering: true},
	} {
		tcp := &layers.TCP{SrcPort: nearPort, DstPort: 80, Seq: step.seq, Ack: step.ack, ACK: true}
		if step.from == far {
			tcp.SrcPort, tcp.DstPort = tcp.DstPort, tcp.SrcPort
		}
		buf, mac := gopacket.NewSerializeBuffer(), make(net.HardwareAddr, 6)
		must.OK(t, gopacket.SerializeLayers(buf, gopacket.SerializeOptions{FixLengths: true},
			&layers.Ethernet{SrcMAC: mac, DstMAC: mac, EthernetType: layers.EthernetTypeIPv6},
			&layers.IPv6{Version: 6, NextHeader: layers.IPProtocolTCP, SrcIP: net.IPv6loopback, DstIP: net.IPv6loopback},
			tcp, gopacket.Payload(make([]byte, step.size))))
		isLost := h.swallow(step.from, buf.Bytes())
		if ports := h.listRecovering(); isLost != step.isLost || slices.Contains(ports, nearPort) != step.isRecovering {
			t.Errorf("step %d, %+v: lost %t, recovering %v", i, step, isLost, ports)
		}
	}
}
