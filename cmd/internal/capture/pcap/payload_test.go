package pcap

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"colod/cmd/internal/capture"
	"colod/internal/test/must"
)

// longDialog has a response of ten segments, no two of which are equal.
func longDialog() dialog {
	var response strings.Builder
	for i := range 2000 {
		fmt.Fprintf(&response, "%4d\n", i)
	}
	return dialog{"10.0.0.9:4000", 80, []string{"GET / HTTP/1.1\r\n\r\n", response.String()}, endFIN}
}

func TestPayloadStaysInTheCapture(t *testing.T) {
	all := slices.Repeat([]dialog{longDialog()}, 500)
	path := tape(t, "10.0.0.1", 7, all...)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	f, err := Read(path, silent)
	must.OK(t, err)
	defer f.Close()
	runtime.GC()
	runtime.ReadMemStats(&after)
	if each := (int64(after.HeapAlloc) - int64(before.HeapAlloc)) / int64(len(all)); len(f.Conns) != len(all) || each > 2048 {
		t.Errorf("%d connections keep %d bytes each", len(f.Conns), each)
	}
}

// Each way in which a payload arrives gives the bytes that were sent.
func TestLoad(t *testing.T) {
	d := longDialog()
	plain := tape(t, "10.0.0.1", 7, d)
	for name, create := range map[string]func(t *testing.T, path string){
		"in order": func(t *testing.T, path string) { write(t, path, 1, packets(t, plain)) },
		"reordered and repeated": func(t *testing.T, path string) {
			all := packets(t, plain)
			all[4], all[6] = all[6], all[4]
			all[9], all[10] = all[10], all[9]
			write(t, path, 1, slices.Insert(all, 8, all[3]))
		},
		"overlapping": func(t *testing.T, path string) {
			all := packets(t, plain)
			half := all[4]
			half.data = slices.Clone(half.data[:len(half.data)-500])
			binary.BigEndian.PutUint16(half.data[16:], uint16(len(half.data)-14))
			write(t, path, 1, slices.Insert(all, 4, half))
		},
		"pcapng with each kind of packet block": func(t *testing.T, path string) {
			const littleEndian, version, unknown = 0x1a2b3c4d, 1, 1<<32 - 1
			file := appendBlock(nil, blockSection, nil, littleEndian, version, unknown, unknown)
			file = appendBlock(file, 1, nil, 1, 0) // an Ethernet interface
			for i, p := range packets(t, plain) {
				kind, n := []uint32{blockPacket, blockSimple, blockEnhanced}[i%3], uint32(len(p.data))
				if kind == blockSimple {
					file = appendBlock(file, kind, p.data, n)
				} else {
					file = appendBlock(file, kind, p.data, 0, 0, 0, n, n)
				}
			}
			must.OK(t, os.WriteFile(path, file, 0o600))
		},
		"pipe": func(t *testing.T, path string) {
			file, err := os.ReadFile(plain)
			must.OK(t, err)
			must.OK(t, syscall.Mkfifo(path, 0o600))
			written := make(chan error, 1)
			go func() { written <- os.WriteFile(path, file, 0o600) }()
			t.Cleanup(func() { must.OK(t, <-written) })
		},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "x")
			create(t, path)
			f, err := Read(path, silent)
			must.OK(t, err)
			defer f.Close()
			sent, err := f.load(f.Conns[0])
			must.OK(t, err)
			if string(sent[client]) != d.parts[0] || string(sent[server]) != d.parts[1] {
				t.Errorf("the connection has %q", sent)
			}
		})
	}
}

// appendBlock appends a block of pcapng, in which data follows the fields.
func appendBlock(file []byte, kind uint32, data []byte, fields ...uint32) []byte {
	padding := make([]byte, -len(data)&3)
	length := uint32(12 + 4*len(fields) + len(data) + len(padding))
	for _, n := range append([]uint32{kind, length}, fields...) {
		file = binary.LittleEndian.AppendUint32(file, n)
	}
	return binary.LittleEndian.AppendUint32(slices.Concat(file, data, padding), length)
}

// A capture may grow or be replaced while it is compared. Other bytes in its place give no result.
func TestCaptureChanges(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(path string, file []byte) error
		want   error
	}{
		{"grown", func(path string, file []byte) error { return os.WriteFile(path, append(file, file[24:]...), 0o600) }, nil},
		{"replaced", func(path string, _ []byte) error { return errors.Join(os.Remove(path), os.WriteFile(path, nil, 0o600)) }, nil},
		{"shortened", func(path string, file []byte) error { return os.Truncate(path, int64(len(file)/2)) }, errChanged},
		{"overwritten", func(path string, file []byte) error {
			return os.WriteFile(path, bytes.Replace(file, []byte("1234\n"), []byte("1235\n"), 1), 0o600)
		}, errChanged},
	} {
		t.Run(c.name, func(t *testing.T) {
			path := tape(t, "10.0.0.1", 7, longDialog())
			file, err := os.ReadFile(path)
			must.OK(t, err)
			f, err := Read(path, silent)
			must.OK(t, err)
			defer f.Close()
			must.OK(t, c.change(path, file))
			if r, err := Compare(f, f, capture.Options{}, silent, discard); !errors.Is(err, c.want) || err == nil && r.Equal != 1 {
				t.Errorf("%+v, %v", r, err)
			}
		})
	}
}
