package disk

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

	"colod/internal/sys/sandbox"
	"colod/qmp"
)

// ImageServer offers the images of a VM that is shut down by NBD, read-only. It takes no
// locks, so that it never keeps the VM from starting. Its reader must stop when the VM is started.
type ImageServer struct {
	Disks []SnapshotDisk
	Sock  string
	// Stamp is equal for two servers if no image file was written or replaced between them.
	Stamp string
	// Close ends the server, and waits for that.
	Close func()
}

// ServeImages starts the server. It ends with ctx at the latest.
func (l *Layout) ServeImages(ctx context.Context) (*ImageServer, error) {
	if err := l.checkWhole(); err != nil {
		return nil, err
	}
	o := new(ImageServer)
	var nodes, exports, files []string
	for _, i := range l.replicated() {
		d := &l.Disks[i]
		st, err := os.Stat(d.Path)
		if err != nil {
			return nil, err
		}
		size, err := l.readSize(ctx, d)
		if err != nil {
			return nil, fmt.Errorf("disk %d: %w", i, err)
		}
		file := obj{"driver": "file", "filename": d.Path}
		if st.Mode()&fs.ModeDevice != 0 {
			file["driver"] = "host_device"
		}
		node, err := json.Marshal(obj{"driver": d.Format, "node-name": nodeThen(i), "read-only": true, "force-share": true, "file": file})
		if err != nil {
			return nil, err
		}
		nodes, files = append(nodes, "--blockdev", string(node)), append(files, d.Path)
		exports = append(exports, "--export", fmt.Sprintf("type=nbd,id=%s,node-name=%s,name=%s", snapshotExport(i), nodeThen(i), exportName(i)))
		o.Disks = append(o.Disks, SnapshotDisk{Disk: i, Size: size, Export: exportName(i)})
		o.Stamp += fmt.Sprintf(" %d:%d:%d", i, st.Size(), st.ModTime().UnixNano())
	}
	dir, err := os.MkdirTemp("", "colod-images-")
	if err != nil {
		return nil, err
	}
	o.Sock = filepath.Join(dir, "sock")
	server := []string{"--nbd-server", "addr.type=unix,addr.path=" + strings.ReplaceAll(o.Sock, ",", ",,")}
	spec := sandbox.Spec{Read: append(l.backingFiles(files), files...), Sockets: []string{dir}}
	if err := o.runServer(ctx, spec, append(append(nodes, server...), exports...)); err != nil {
		return nil, fmt.Errorf("read the images: %w", err)
	}
	return o, nil
}

// checkWhole refuses images that alone are not the VM's disks.
func (l *Layout) checkWhole() error {
	if err := l.Usable(); err != nil {
		return err
	}
	if g, err := l.Ledger(); err != nil || g.Promoted {
		return errors.Join(err, errors.New("the VM ended right after a takeover, and its last writes are not in its images yet: start it once"))
	}
	if r, err := l.Unfinished(); err != nil || r != nil {
		return errors.Join(err, errors.New("a rollback is not finished: see colod status"))
	}
	for _, i := range l.replicated() {
		if err := l.Disks[i].checkLocks(); err != nil {
			return fmt.Errorf("disk %d: %w", i, err)
		}
	}
	return nil
}

// readSize returns the size that an image has. It grows to the configured one when the VM is started.
func (l *Layout) readSize(ctx context.Context, d *Disk) (int64, error) {
	out, err := l.img(ctx, []string{d.Path}, "info", "-U", "--output=json", "-f", d.Format, d.Path)
	var info struct {
		Size int64 `json:"virtual-size"`
	}
	if err == nil {
		err = json.Unmarshal(out, &info)
	}
	return info.Size, err
}

// runServer returns when the server listens. After an error its directory is gone.
func (o *ImageServer) runServer(ctx context.Context, spec sandbox.Spec, args []string) error {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	o.Close = func() {
		cancel()
		<-ended
	}
	var failure error
	var said strings.Builder
	go func() {
		defer close(ended)
		defer os.RemoveAll(filepath.Dir(o.Sock))
		cmd, err := qmp.ConfineTool(ctx, "qemu-storage-daemon", spec, args...)
		if err != nil {
			failure = fmt.Errorf("%w: install it (Debian: apt install --no-remove qemu-system-common qemu-utils)", err)
			return
		}
		// The kernel sends the signal when the thread ends that has started the program.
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
		if conn, err := net.Dial("unix", o.Sock); err == nil {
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
