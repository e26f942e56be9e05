package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"colod/coordinator/config"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/guest"
	"colod/deploy/lab/workload/pattern"
)

// This file connects tests and benchmarks to the large files in the lab's VM. The VM writes, reads
// and checks these files on request, as a load on its memory and its disk
// (workload/guest/files.go).

// DiskFile is the file that Options.DiskFile puts on the VM's disk.
var DiskFile = client.File{Place: guest.OnDisk, Number: 1}

// DialVM connects from the client host to a TCP port of the VM.
func (l *Lab) DialVM(ctx context.Context, port int) (c net.Conn, err error) {
	err = l.In(Client, func() error {
		// Without keep-alive probes, which would be traffic that no caller has asked for.
		d := net.Dialer{KeepAlive: -1}
		c, err = d.DialContext(ctx, "tcp", net.JoinHostPort(l.IPv4OfVM(), strconv.Itoa(port)))
		return err
	})
	return c, err
}

// Files is a client of the VM's large files.
func (l *Lab) Files() client.Files { return client.Files{Dial: l.DialVM} }

// addDiskFile writes DiskFile into the file system of host a's image, before the VM boots. That
// is much faster than an emulated VM, and leaves the VM's memory untouched.
func (l *Lab) addDiskFile(ctx context.Context) error {
	if l.state.DiskFile == "" {
		return nil
	}
	size, err := config.ParseSize(l.state.DiskFile)
	if err != nil {
		return fmt.Errorf("--disk-file: %w", err)
	}
	count := max(1, l.state.DiskFiles)
	if disk, err := config.ParseSize(l.state.Disk); err != nil || int64(size)*int64(count) > int64(disk)/4*3 {
		return errors.New("--disk-file may fill three quarters of the disk: give a larger --disk=SIZE")
	}
	for i := range count {
		if err := writeIntoImage(ctx, l.DiskImage(HostA), DiskFile.Number+uint64(i), int64(size)); err != nil {
			return err
		}
	}
	return nil
}

func writeIntoImage(ctx context.Context, image string, number uint64, size int64) error {
	f, err := os.CreateTemp(filepath.Dir(image), "file")
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	_, err = io.Copy(f, pattern.NewReader(number, size, 0))
	if err := errors.Join(err, f.Close()); err != nil {
		return err
	}
	debugfs, err := exec.LookPath("debugfs")
	if err != nil {
		debugfs = "/sbin/debugfs" // not in the path of everybody
	}
	return run(ctx, debugfs, "-w", "-R", fmt.Sprintf("write %q %s%d", f.Name(), guest.FilePrefix, number), image)
}
