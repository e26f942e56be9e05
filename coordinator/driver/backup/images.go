package backup

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"colod/coordinator/api"
	"colod/internal/sys/qemutool"
	"colod/internal/sys/sandbox"
	"colod/qmp"
	"colod/qmp/disk"
)

// This file serves the disks of a VM that is shut down, for its backup (stopped.go). It runs
// qemu-storage-daemon in a sandbox. The layout (disk.Layout) describes the VM's disks on this host.
// Only those of kind Replicated are served.

// imageServer offers the images of a VM that is shut down by NBD, read-only. It takes no
// locks, so that it never keeps the VM from starting. Its reader must stop when the VM is started.
type imageServer struct {
	disks []api.BackupDisk
	sock  string
	// stamp is equal for two servers if no image file was written or replaced between them.
	stamp string
	// stop ends the server, and waits for that.
	stop func()
}

// serveImages starts the server. It ends with ctx at the latest.
func serveImages(ctx context.Context, l *disk.Layout) (*imageServer, error) {
	if err := checkImagesComplete(l); err != nil {
		return nil, err
	}
	o := new(imageServer)
	var nodes, exports, files []string
	for i, d := range l.Disks {
		if d.Kind != disk.Replicated {
			continue
		}
		st, err := os.Stat(d.Path)
		if err != nil {
			return nil, err
		}
		chain := []string{d.Path}
		if d.Format == disk.QCOW2 {
			// If the chain is incomplete, qemu-img reports the file that it cannot open.
			allowed, _ := l.Backing.Allowed(d.Path, l.Private)
			chain = append(chain, allowed...)
		}
		size, err := readSize(ctx, d, chain)
		if err != nil {
			return nil, fmt.Errorf("disk %d: %w", i, err)
		}
		name := fmt.Sprint("disk", i)
		file := map[string]any{"driver": "file", "filename": d.Path}
		if st.Mode()&fs.ModeDevice != 0 {
			file["driver"] = "host_device"
		}
		node, err := json.Marshal(map[string]any{"driver": d.Format, "node-name": name, "read-only": true, "force-share": true, "file": file})
		if err != nil {
			return nil, err
		}
		nodes, files = append(nodes, "--blockdev", string(node)), append(files, chain...)
		exports = append(exports, "--export", fmt.Sprintf("type=nbd,id=%s,node-name=%[1]s,name=%[1]s", name))
		o.disks = append(o.disks, api.BackupDisk{Disk: i, Size: size, Export: name})
		o.stamp += fmt.Sprintf(" %d:%d:%d", i, st.Size(), st.ModTime().UnixNano())
	}
	dir, err := os.MkdirTemp("", "colod-images-")
	if err != nil {
		return nil, err
	}
	o.sock = filepath.Join(dir, "sock")
	server := []string{"--nbd-server", "addr.type=unix,addr.path=" + strings.ReplaceAll(o.sock, ",", ",,")}
	spec := sandbox.Spec{Read: files, Sockets: []string{dir}}
	if err := o.runServer(ctx, spec, append(append(nodes, server...), exports...)); err != nil {
		return nil, fmt.Errorf("read the images: %w", err)
	}
	return o, nil
}

// checkImagesComplete returns an error unless the image files alone hold the VM's disks, and no
// other process uses them.
func checkImagesComplete(l *disk.Layout) error {
	// The ledger is the stored state of the images here. Usable fails if the ledger forbids a start
	// from them. Promoted means that the overlays, which hold a secondary's writes, may have data
	// that the images lack.
	if err := l.Usable(); err != nil {
		return err
	}
	if g, err := l.Ledger(); err != nil || g.Promoted {
		return errors.Join(err, errors.New("the VM ended right after a takeover, and its last writes are not in its images yet: start it once"))
	}
	if r, err := l.Unfinished(); err != nil || r != nil {
		return errors.Join(err, errors.New("a rollback is not finished: see colod status"))
	}
	for i, d := range l.Disks {
		if d.Kind != disk.Replicated {
			continue
		}
		if locked, err := qemutool.IsLocked(d.Path); err != nil {
			return fmt.Errorf("disk %d: %w", i, err)
		} else if locked {
			return fmt.Errorf("disk %d: %s is in use by another process (see lslocks or fuser -v %[2]s): end it", i, d.Path)
		}
	}
	return nil
}

// readSize returns the current virtual size of an image. The image grows to the configured size
// only when the VM is started.
func readSize(ctx context.Context, d disk.Disk, chain []string) (int64, error) {
	cmd, err := qmp.ImageTool(ctx, sandbox.Spec{Read: chain}, "info", "-U", "--output=json", "-f", d.Format, d.Path)
	if err != nil {
		return 0, fmt.Errorf("find qemu-img: %w: install it (Debian: apt install --no-remove qemu-utils)", err)
	}
	var said strings.Builder
	cmd.Stderr = &said
	out, err := cmd.Output()
	var info struct {
		Size int64 `json:"virtual-size"`
	}
	if err == nil {
		err = json.Unmarshal(out, &info)
	}
	if err != nil {
		return 0, fmt.Errorf("qemu-img info: %w: %s", err, strings.TrimSpace(said.String()))
	}
	return info.Size, nil
}

// runServer starts qemu-storage-daemon, and returns when it listens. After an error, the directory
// of its socket has been removed.
func (o *imageServer) runServer(ctx context.Context, spec sandbox.Spec, args []string) error {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	o.stop = func() {
		cancel()
		<-ended
	}
	var failure error
	var said strings.Builder
	go func() {
		defer close(ended)
		defer os.RemoveAll(filepath.Dir(o.sock))
		cmd, err := qemutool.Confine(ctx, "qemu-storage-daemon", spec, args...)
		if err != nil {
			failure = fmt.Errorf("%w: install it (Debian: apt install --no-remove qemu-system-common qemu-utils)", err)
			return
		}
		// The kernel sends Pdeathsig when the thread that started the program ends, so that thread
		// must live as long as the program.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		if cmd.SysProcAttr == nil {
			cmd.SysProcAttr = new(syscall.SysProcAttr)
		}
		cmd.Stderr, cmd.SysProcAttr.Pdeathsig = &said, syscall.SIGKILL
		err = cmd.Run()
		failure = fmt.Errorf("qemu-storage-daemon has ended (%v): %s", err, strings.TrimSpace(said.String()))
	}()
	for {
		if conn, err := net.Dial("unix", o.sock); err == nil {
			conn.Close()
			return nil
		}
		select {
		case <-ended:
			cancel()
			return failure
		case <-time.After(20 * time.Millisecond):
		}
	}
}
