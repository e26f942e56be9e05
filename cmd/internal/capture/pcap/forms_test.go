package pcap

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/gopacket"
	"github.com/google/gopacket/layers"
	"github.com/google/gopacket/pcapgo"
	"github.com/klauspost/compress/zstd"

	"colod/cmd/internal/capture"
	"colod/internal/test/must"
)

// packet is one of a capture, which lacks the last bytes of it.
type packet struct {
	ci      gopacket.CaptureInfo
	data    []byte
	lacking int
}

// packets are those of a capture in the format pcap.
func packets(t *testing.T, path string) (all []packet) {
	t.Helper()
	in, err := os.Open(path)
	must.OK(t, err)
	defer in.Close()
	r, err := pcapgo.NewReader(in)
	must.OK(t, err)
	for {
		data, ci, err := r.ReadPacketData()
		if errors.Is(err, io.EOF) {
			return all
		}
		must.OK(t, err)
		all = append(all, packet{ci, data, 0})
	}
}

// write makes a capture of a link type, by its number in the file.
func write(t *testing.T, path string, link uint32, all []packet) {
	t.Helper()
	var b bytes.Buffer
	w := pcapgo.NewWriterNanos(&b)
	err := w.WriteFileHeader(65536, layers.LinkTypeEthernet)
	binary.LittleEndian.PutUint32(b.Bytes()[20:], link)
	for _, p := range all {
		p.ci.CaptureLength, p.ci.Length = len(p.data), len(p.data)+p.lacking
		err = errors.Join(err, w.WritePacket(p.ci, p.data))
	}
	if err = errors.Join(err, os.WriteFile(path, b.Bytes(), 0o600)); err != nil {
		t.Fatal(err)
	}
}

type unclosed struct{ io.Writer }

func (unclosed) Close() error { return nil }

// TestForms: captures come with the headers of any device, and packed.
func TestForms(t *testing.T) {
	plain := tape(t, "10.0.0.1", 7, dialog{"10.0.0.9:4000", 80, []string{"a", "b"}, endFIN})
	framed := func(link uint32, header string) func(string) {
		return func(path string) {
			all := packets(t, plain)
			for i := range all {
				all[i].data = append([]byte(header), all[i].data[14:]...)
			}
			write(t, path, link, all)
		}
	}
	packed := func(w func(io.Writer) (io.WriteCloser, error), ng bool) func(string) {
		return func(path string) {
			var b bytes.Buffer
			z, err := w(&b)
			must.OK(t, err)
			if ng {
				n, err := pcapgo.NewNgWriter(z, layers.LinkTypeEthernet)
				for _, p := range packets(t, plain) {
					p.ci.InterfaceIndex = 0
					err = errors.Join(err, n.WritePacket(p.ci, p.data))
				}
				if err = errors.Join(err, n.Flush()); err != nil {
					t.Fatal(err)
				}
			} else if data, err := os.ReadFile(plain); err != nil {
				t.Fatal(err)
			} else if _, err := z.Write(data); err != nil {
				t.Fatal(err)
			}
			must.OK(t, errors.Join(z.Close(), os.WriteFile(path, b.Bytes(), 0o600)))
		}
	}
	gz := func(w io.Writer) (io.WriteCloser, error) { return gzip.NewWriter(w), nil }
	asItIs := func(w io.Writer) (io.WriteCloser, error) { return unclosed{w}, nil }
	zst := func(w io.Writer) (io.WriteCloser, error) { return zstd.NewWriter(w) }
	const macs = "\x02\x00\x00\x00\x00\x01\x02\x00\x00\x00\x00\x02"
	for name, make := range map[string]func(string){
		"tcpdump -i any":                  framed(276, "\x08\x00\x00\x00\x00\x00\x00\x02\x00\x01\x00\x06\x02\x00\x00\x00\x00\x01\x00\x00"),
		"tcpdump -i any, older":           framed(uint32(layers.LinkTypeLinuxSLL), "\x00\x00\x00\x01\x00\x06\x02\x00\x00\x00\x00\x01\x00\x00\x08\x00"),
		"VLAN":                            framed(uint32(layers.LinkTypeEthernet), macs+"\x81\x00\x00\x07\x08\x00"),
		"VLAN in VLAN":                    framed(uint32(layers.LinkTypeEthernet), macs+"\x88\xa8\x00\x07\x81\x00\x00\x09\x08\x00"),
		"VLAN in VLAN, as older switches": framed(uint32(layers.LinkTypeEthernet), macs+"\x91\x00\x00\x07\x81\x00\x00\x09\x08\x00"),
		"IP without a header":             framed(uint32(layers.LinkTypeRaw), ""),
		"IPv4 without a header":           framed(228, ""),
		"tcpdump -i nflog":                framed(239, "\x02\x00\x00\x00"+"\x05\x00\x0a\x00x\x00\x00\x00"+"\xff\x00\x09\x00"),
		"tcpdump -i nflog, big-endian":    framed(239, "\x02\x00\x00\x00"+"\x00\x05\x00\x0ax\x00\x00\x00"+"\x00\xff\x00\x09"),
		"pcapng":                          packed(asItIs, true),
		"gzip":                            packed(gz, false),
		"gzip, pcapng":                    packed(gz, true),
		"zstd":                            packed(zst, false),
		"zstd, pcapng":                    packed(zst, true),
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "x")
			make(path)
			f, err := Read(path, silent)
			must.OK(t, err)
			if r, err := Compare(f, f, capture.Options{}, silent, discard); err != nil || r.Equal != 1 || r.Bytes != 1 || r.NotTCP != 0 {
				t.Errorf("%+v, %v", r, err)
			}
			compressed := strings.HasPrefix(name, "gzip") || strings.HasPrefix(name, "zstd")
			if f.isInMemory() != compressed {
				t.Errorf("the payload is in memory: %v", f.isInMemory())
			}
		})
	}
	path := filepath.Join(t.TempDir(), "x.xz")
	must.OK(t, os.WriteFile(path, []byte("\xfd7zXZ\x00and so on"), 0o600))
	if _, err := Read(path, silent); err == nil || !strings.Contains(err.Error(), "xz -d") {
		t.Errorf("packed by xz: %v", err)
	}
}

// TestUnreadableCaptures: the error names the cause, and does not call the packets something else
// than TCP.
func TestUnreadableCaptures(t *testing.T) {
	plain := tape(t, "10.0.0.1", 7, dialog{"10.0.0.9:4000", 80, []string{"a", "b"}, endFIN})
	for _, c := range []struct {
		link layers.LinkType
		size int
		want string
	}{{150, 54, "link type"}, {layers.LinkTypeEthernet, 34, "tcpdump -s 0"}} {
		all, path := packets(t, plain), filepath.Join(t.TempDir(), "x")
		for i := range all {
			all[i].data, all[i].ci.CaptureLength = all[i].data[:c.size], c.size
		}
		var b bytes.Buffer
		w := pcapgo.NewWriter(&b)
		must.OK(t, w.WriteFileHeader(65536, c.link))
		for _, p := range all {
			must.OK(t, w.WritePacket(p.ci, p.data))
		}
		must.OK(t, os.WriteFile(path, b.Bytes(), 0o600))
		f, err := Read(path, silent)
		must.OK(t, err)
		if _, err := Compare(f, f, capture.Options{}, silent, discard); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
