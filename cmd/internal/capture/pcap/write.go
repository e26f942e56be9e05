package pcap

import (
	"io"
	"time"

	"github.com/google/gopacket"
	"github.com/google/gopacket/layers"
	"github.com/google/gopacket/pcapgo"
)

// Writer writes a VM's frames in the format pcapng, as Wireshark reads it. What the VM sent
// and what it received are on two interfaces.
type Writer struct {
	ng *pcapgo.NgWriter
}

// NewWriter begins a capture; comment says what it is of.
func NewWriter(out io.Writer, comment string) (*Writer, error) {
	side := func(name, comment string) pcapgo.NgInterface {
		return pcapgo.NgInterface{Name: name, Comment: comment, LinkType: layers.LinkTypeEthernet, TimestampResolution: 9}
	}
	ng, err := pcapgo.NewNgWriterInterface(out, side("guest", "what the primary sent"),
		pcapgo.NgWriterOptions{SectionInfo: pcapgo.NgSectionInfo{Application: "colod", Comment: comment}})
	if err != nil {
		return nil, err
	}
	if _, err := ng.AddInterface(side("clients", "what the VM received")); err != nil {
		return nil, err
	}
	return &Writer{ng}, nil
}

// Frame writes an Ethernet frame.
func (w *Writer) Frame(at time.Time, fromVM bool, ether []byte) error {
	ci := gopacket.CaptureInfo{Timestamp: at, CaptureLength: len(ether), Length: len(ether)}
	if !fromVM {
		ci.InterfaceIndex = 1
	}
	return w.ng.WritePacket(ci, ether)
}

// Close writes what is left. It does not close the file.
func (w *Writer) Close() error { return w.ng.Flush() }
