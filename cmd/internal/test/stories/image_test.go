package stories

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"colod/cmd/internal/test/stories/imagetool"
	"colod/qmp/nbd"
)

// blockSize is what a bit of QEMU's bitmaps stands for.
const blockSize = 64 << 10

// image is a file. The stand-in's qcow2 has a header of one block with what colod reads of it, and
// is raw after that.
type image struct {
	*os.File
	start int64
}

func openImage(path, format string) (image, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil || format != "qcow2" {
		return image{f, 0}, err
	}
	if magic := make([]byte, 4); unpack(f, magic) != nil || string(magic) != "QFI\xfb" {
		return image{}, errors.Join(errors.New("image is not in qcow2 format"), f.Close())
	}
	return image{f, blockSize}, nil
}

func createImage(path, format string, size int64) (image, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_TRUNC, 0)
	if err != nil {
		return image{}, err
	}
	m := image{f, 0}
	if format == "qcow2" {
		m.start = blockSize
	}
	return m, m.resize(size)
}

func (m image) resize(size int64) error {
	if m.start > 0 { // the first block stands for the table by which colod knows a blank image
		header := pack([]byte("QFI\xfb"), uint32(3), [16]byte{}, size, uint32(0), uint32(blockSize/8), m.start)
		if _, err := m.WriteAt(header, 0); err != nil {
			return err
		}
	}
	return m.Truncate(m.start + size)
}

func (m image) size() int64 {
	end, err := m.Seek(0, io.SeekEnd)
	if err != nil {
		return 0 // its QEMU has ended
	}
	return end - m.start
}

func (m image) read(block int64) []byte {
	data := make([]byte, blockSize)
	m.ReadAt(data, m.start+block*blockSize)
	return data
}

// write takes nil for zeros.
func (m image) write(block int64, data []byte) {
	if data == nil {
		data = zeroBlock[:]
	}
	m.WriteAt(data, m.start+block*blockSize) // it fails only after the end of its QEMU
}

// serveImageTool answers one call of qemu-img.
func serveImageTool(conn net.Conn) {
	defer conn.Close()
	line, _ := bufio.NewReader(conn).ReadString('\n')
	answer, err := runImageTool(strings.Split(strings.TrimSuffix(line, "\n"), "\x00"))
	if err != nil {
		answer = imagetool.Failed + err.Error()
	}
	fmt.Fprint(conn, answer)
}

func runImageTool(args []string) (string, error) {
	option := func(name string) string { return args[slices.Index(args, name)+1] }
	last, before := args[len(args)-1], args[max(len(args)-2, 0)]
	size, _ := strconv.ParseInt(last, 10, 64)
	var m image
	var err error
	defer func() { m.Close() }()
	switch args[0] {
	case "create":
		m, err = createImage(before, option("-f"), size)
	case "resize":
		if m, err = openImage(before, option("-f")); err == nil {
			err = m.resize(size)
		}
	case "info":
		m, err = openImage(last, option("-f"))
		return fmt.Sprintf(`{"virtual-size": %d, "actual-size": %[1]d}`, m.size()), err
	case "measure":
		return `{"required": 4194304}`, nil
	case "commit": // the stand-in's overlays hold nothing
	case "convert":
		var data []byte
		if data, err = readSource(before, option("-f")); err == nil {
			m, err = createImage(last, option("-O"), int64(len(data)))
		}
		if err == nil {
			_, err = m.WriteAt(data, m.start)
		}
	default:
		err = fmt.Errorf("%s: qemu-img %q", unknownToStandIn, args)
		fmt.Fprintln(os.Stderr, err)
	}
	return "", err
}

// readSource reads an image file, or an export of an NBD server.
func readSource(name, format string) ([]byte, error) {
	if u, err := url.Parse(name); err == nil && u.Scheme == "nbd+unix" {
		c, err := nbd.Dial(context.Background(), u.Query().Get("socket"), u.Path[1:])
		if err != nil {
			return nil, err
		}
		defer c.Close()
		data := make([]byte, c.Size())
		_, err = c.Read(data, 0)
		return data, err
	}
	m, err := openImage(name, format)
	if err != nil {
		return nil, err
	}
	defer m.Close()
	data := make([]byte, m.size())
	_, err = m.ReadAt(data, m.start)
	return data, err
}
