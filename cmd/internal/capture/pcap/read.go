package pcap

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/google/gopacket"
	"github.com/google/gopacket/layers"
	"github.com/google/gopacket/pcapgo"
	"github.com/google/gopacket/reassembly"

	"colod/cmd/internal/capture"
)

// MaxPayload bounds the bytes of TCP payload that are taken out of one capture, because all of them
// may have to be in memory at once; see payload.
const MaxPayload = 1 << 30

// maxGap is how many packets of one direction of a connection wait for one that is missing before
// the capture counts as incomplete there.
const maxGap = 4096

// Conn is one TCP connection of a capture.
type Conn struct {
	Client, Server netip.AddrPort
	Began, last    time.Time // its first and its last packet
	// Whole says that the capture holds the connection from its first packet on, without a gap.
	Whole bool
	// sides are what the client and the server sent.
	sides [2]side
	// marks are the places at which the client went on after the server had sent something, and the
	// other way round.
	marks [2][]mark
}

const (
	client = iota
	server
)

// side is one direction of a connection.
type side struct {
	payload
	end end
}

// end is how a side closed its direction.
type end uint8

const (
	endOpen end = iota // not closed in the capture
	endFIN
	endRST
)

// mark is a place in both directions.
type mark [2]int

// File is what is of use in a capture.
type File struct {
	Name    string
	Packets int
	// Conns are the TCP connections, in the order of their first packets.
	Conns []*Conn
	// Cut counts packets that the capture holds only in part, NotTCP those that are not compared.
	Cut, NotTCP int
	last        time.Time // its newest packet
	unknownLink int       // packets of a link type that colod cannot read
	in          *os.File
}

// Close closes the capture. Its connections cannot be compared afterwards.
func (f *File) Close() error { return f.in.Close() }

// patience is how long a machine may be silent before the comparison calls it a difference.
const patience = time.Second

// cutShort says that a machine had no time to send everything: the capture ended while the
// connection was in use, or the machine's peer reset the connection.
func (f *File) cutShort(c *Conn, peer, vm int) bool {
	return c.sides[peer].end == endRST || c.sides[vm].end == endOpen && f.last.Sub(c.last) < patience
}

// Read reads a capture in the format pcap or pcapng, compressed or not. It calls show again and
// again. The caller must close the result.
func Read(path string, show func(capture.Progress)) (_ *File, err error) {
	in, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			in.Close()
		}
	}()
	st, err := in.Stat()
	if err != nil {
		return nil, err
	}
	f, err := read(&shown{in: in, size: st.Size(), what: "reading " + path, show: show}, st.Mode().IsRegular())
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	f.Name, f.in = path, in
	return f, nil
}

// ErrFormat says that a file is no capture.
var ErrFormat = errors.New("not a capture in the format pcap or pcapng, as tcpdump -w writes it")

// source is what both readers have in common.
type source struct {
	gopacket.PacketDataSource
	link func() layers.LinkType
	// behind is how many bytes were taken from the input since the start of the last packet, which
	// has size bytes.
	behind func(size int) int
}

// nextPacket reads the next packet. The readers panic at options that are too short.
func nextPacket(from source) (data []byte, ci gopacket.CaptureInfo, err error) {
	defer func() {
		if why := recover(); why != nil {
			err = fmt.Errorf("the file is damaged: %v", why)
		}
	}()
	return from.ReadPacketData()
}

func open(r *bufio.Reader) (_ source, err error) {
	defer func() {
		if why := recover(); why != nil {
			err = fmt.Errorf("%w: %v", ErrFormat, why)
		}
	}()
	magic, err := r.Peek(4)
	if err != nil {
		return source{}, ErrFormat
	}
	if string(magic) == "\x0a\x0d\x0d\x0a" {
		// Interfaces of several link types are all read; each packet is taken apart by its own.
		in := &blocks{in: r}
		ng, err := pcapgo.NewNgReader(in, pcapgo.NgReaderOptions{WantMixedLinkType: true, SkipUnknownVersion: true})
		if err != nil {
			return source{}, fmt.Errorf("%w: %v", ErrFormat, err)
		}
		return source{ng, ng.LinkType, func(int) int { return in.fromPacket - in.left }}, nil
	}
	old, err := pcapgo.NewReader(r) // it adds no buffer to one of bufio
	if err != nil {
		return source{}, fmt.Errorf("%w: %v", ErrFormat, err)
	}
	old.SetSnaplen(min(old.Snaplen(), maxPacket))
	return source{old, old.LinkType, func(size int) int { return size }}, nil
}

// read takes the connections out of in. seekable says that its bytes can be read again.
func read(in *shown, seekable bool) (*File, error) {
	plain, compressed, err := unpack(in)
	if err != nil {
		return nil, err
	}
	src, err := open(plain)
	if err != nil {
		return nil, err
	}
	f := &File{}
	c := &collector{file: f, numbers: numbers{}, uses: uses{}}
	asm := reassembly.NewAssembler(reassembly.NewStreamPool(c))
	asm.MaxBufferedPagesPerConnection = maxGap
	for {
		data, ci, err := nextPacket(src)
		if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			break // tcpdump that was killed leaves half a packet
		}
		if err != nil {
			return nil, fmt.Errorf("packet %d: %w", f.Packets+1, err)
		}
		f.Packets++
		if ci.Timestamp.After(f.last) {
			f.last = ci.Timestamp
		}
		if ci.CaptureLength < ci.Length {
			f.Cut++
		}
		lt := src.link()
		if len(ci.AncillaryData) > 0 {
			if own, ok := ci.AncillaryData[0].(layers.LinkType); ok {
				lt = own
			}
		}
		a := arrival{ci: ci, cut: ci.CaptureLength < ci.Length}
		tcp := c.parse(data, lt, &a)
		if tcp == nil {
			f.NotTCP++
			continue
		}
		a.ci.AncillaryData = []any{f.Packets}
		if seekable && !compressed {
			start := in.at - int64(plain.Buffered()+src.behind(len(data)))
			c.noteSegment(data, start, tcp.Payload)
		}
		flow := c.uses.flow(a.src, a.dst, tcp, f.Packets)
		c.numbers.shift(flow, tcp)
		asm.AssembleWithContext(flow, tcp, a)
		if c.payload > MaxPayload {
			return nil, fmt.Errorf("more than %d MiB of TCP payload: capture less, or cut it with a filter (tcpdump -r big.pcap -w part.pcap port 80)", MaxPayload>>20)
		}
	}
	asm.FlushAll()
	// The last acknowledgement of a connection that is closed looks like the middle of a new one.
	f.Conns = slices.DeleteFunc(f.Conns, func(c *Conn) bool { return !c.Whole && c.sides[client].size+c.sides[server].size == 0 })
	return f, nil
}

// arrival goes with a packet through the assembler.
type arrival struct {
	ci       gopacket.CaptureInfo
	cut      bool
	src, dst netip.AddrPort
}

// GetCaptureInfo implements reassembly.AssemblerContext.
func (a arrival) GetCaptureInfo() gopacket.CaptureInfo { return a.ci }

// collector makes connections of what the assembler puts in order.
type collector struct {
	file    *File
	numbers numbers
	uses    uses
	payload int
	// newest is the newest packet up to the end of its TCP payload, and newestAt its place in the
	// capture. It is nil if the capture cannot be read again.
	newest   []byte
	newestAt int64
}

// noteSegment records the packet that the capture has at offset. payload is a slice of it.
func (c *collector) noteSegment(packet []byte, offset int64, payload []byte) {
	c.newest, c.newestAt = nil, offset
	if start := cap(packet) - cap(payload); start >= 0 && start+len(payload) <= len(packet) {
		c.newest = packet[:start+len(payload)]
	}
}

// locate returns the place of data in the capture, or inMemory if the newest segment lacks it.
func (c *collector) locate(data []byte) int64 {
	if before, ok := bytes.CutSuffix(c.newest, data); ok {
		return c.newestAt + int64(len(before))
	}
	return inMemory
}

// parse finds the TCP segment in a packet, nil when there is none, and notes in a who sent it to
// whom.
func (c *collector) parse(data []byte, lt layers.LinkType, a *arrival) *layers.TCP {
	decoder, data := take(data, lt)
	if decoder == nil {
		c.file.unknownLink++
	}
	if len(data) == 0 {
		return nil
	}
	p := gopacket.NewPacket(data, decoder, gopacket.DecodeOptions{Lazy: true, NoCopy: true})
	tcp, ok := p.Layer(layers.LayerTypeTCP).(*layers.TCP)
	if !ok {
		return nil
	}
	n := p.NetworkLayer()
	if n == nil {
		return nil
	}
	src, _ := netip.AddrFromSlice(n.NetworkFlow().Src().Raw())
	dst, _ := netip.AddrFromSlice(n.NetworkFlow().Dst().Raw())
	a.src, a.dst = netip.AddrPortFrom(src.Unmap(), uint16(tcp.SrcPort)), netip.AddrPortFrom(dst.Unmap(), uint16(tcp.DstPort))
	return tcp
}

// New implements reassembly.StreamFactory.
func (c *collector) New(_, _ gopacket.Flow, tcp *layers.TCP, ac reassembly.AssemblerContext) reassembly.Stream {
	a := ac.(arrival)
	s := &stream{c: c, conn: &Conn{Began: a.ci.Timestamp, Whole: tcp.SYN, Client: a.src, Server: a.dst}}
	// The assembler takes who speaks first for the client.
	if tcp.SYN && tcp.ACK || !tcp.SYN && tcp.SrcPort < tcp.DstPort {
		s.conn.Client, s.conn.Server, s.turned = s.conn.Server, s.conn.Client, true
		s.conn.Whole = false
	}
	c.file.Conns = append(c.file.Conns, s.conn)
	return s
}

// stream is a reassembly.Stream.
type stream struct {
	c      *collector
	conn   *Conn
	turned bool
	last   int // who sent last, plus one
}

func (s *stream) who(dir reassembly.TCPFlowDirection) int {
	if (dir == reassembly.TCPDirServerToClient) != s.turned {
		return server
	}
	return client
}

// Accept implements reassembly.Stream.
func (s *stream) Accept(tcp *layers.TCP, _ gopacket.CaptureInfo, dir reassembly.TCPFlowDirection, _ reassembly.Sequence, start *bool,
	ac reassembly.AssemblerContext) bool {
	if at := ac.GetCaptureInfo().Timestamp; at.After(s.conn.last) {
		s.conn.last = at
	}
	if ac.(arrival).cut {
		s.conn.Whole = false
	}
	side := &s.conn.sides[s.who(dir)]
	switch {
	case tcp.RST:
		side.end = endRST
	case tcp.FIN && side.end == endOpen:
		side.end = endFIN
	}
	if !s.conn.Whole {
		*start = true
	}
	return true
}

// ReassembledSG implements reassembly.Stream.
func (s *stream) ReassembledSG(sg reassembly.ScatterGather, _ reassembly.AssemblerContext) {
	dir, _, _, skip := sg.Info()
	n, _ := sg.Lengths()
	if skip != 0 {
		s.conn.Whole = false
	}
	if n == 0 {
		return
	}
	who := s.who(dir)
	if s.last != who+1 {
		if s.last != 0 {
			s.conn.marks[who] = append(s.conn.marks[who], mark{s.conn.sides[client].size, s.conn.sides[server].size})
		}
		s.last = who + 1
	}
	number, _ := sg.CaptureInfo(0).AncillaryData[0].(int)
	data := sg.Fetch(n)
	s.conn.sides[who].add(data, number, s.c.locate(data))
	s.c.payload += n
}

// ReassemblyComplete implements reassembly.Stream.
func (s *stream) ReassemblyComplete(reassembly.AssemblerContext) bool { return true }
