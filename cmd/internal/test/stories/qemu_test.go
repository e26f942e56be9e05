package stories

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"colod/coordinator/host/platformtest"
	"colod/qmp"
	"colod/qmp/disk"
)

// standInQEMU stands in for QEMU. It adds disks to the stand-in of platformtest, and COLO with a stand-in in
// another process.
type standInQEMU struct {
	*platformtest.QEMU
	blockLayer
	monitor     *qmp.Monitor
	overlays    string      // their directory
	isSecondary atomic.Bool // it has not taken over
	stream      atomic.Pointer[net.Conn]
	lastWords   atomic.Pointer[order]
}

func (v *standInQEMU) open(ctx context.Context, l *disk.Layout, dir string, incoming bool) error {
	v.nodes, v.jobs, v.exports, v.drives = map[string]*node{}, map[string]*job{}, map[string]*nodeExport{}, map[string]any{}
	v.overlays = l.Dir
	v.isSecondary.Store(incoming)
	for i, d := range l.Disks {
		m, err := openImage(d.Path, d.Format)
		if err != nil {
			return err
		}
		v.images = append(v.images, m)
		if err := unix.FcntlFlock(m.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 101, Len: 1}); err != nil { // as QEMU does
			return err
		}
		v.addNode(fmt.Sprint("colod-base", i))
		v.addNode(fmt.Sprint("colod-disk", i))
		if incoming {
			v.addNode(fmt.Sprint("colod-active", i))
		}
	}
	listener, err := net.Listen("unix", filepath.Join(dir, "monitor"))
	if err != nil {
		return err
	}
	defer listener.Close()
	go accept(listener, v.serveMonitor)
	v.monitor, err = qmp.Dial(ctx, listener.Addr().String(), nil)
	return err
}

func (v *standInQEMU) serveMonitor(conn net.Conn) {
	go func() { <-v.Died(); conn.Close() }()
	fmt.Fprintln(conn, `{"QMP": {"version": {"qemu": {"major": 7, "minor": 2}}}}`)
	for in := bufio.NewScanner(conn); in.Scan(); {
		var c struct {
			Execute   string
			Arguments arguments
			ID        any
		}
		err := json.Unmarshal(in.Bytes(), &c)
		var result any
		switch ctx := context.Background(); {
		case err != nil:
			fmt.Fprintln(os.Stderr, unknownToStandIn, in.Text())
		case c.Execute == "query-status":
			result, err = v.QueryStatus(ctx)
		case c.Execute == "stop":
			err = v.Stop(ctx)
		case c.Execute == "cont":
			err = v.Cont(ctx)
		default:
			v.mu.Lock()
			result, err = v.run(c.Execute, c.Arguments)
			text, _ := json.Marshal(result) // while it does not change
			result = json.RawMessage(text)
			v.mu.Unlock()
		}
		reply := map[string]any{"id": c.ID, "return": result}
		if err != nil {
			reply = map[string]any{"id": c.ID, "error": map[string]string{"class": "GenericError", "desc": err.Error()}}
		}
		json.NewEncoder(conn).Encode(reply)
	}
}

func (v *standInQEMU) Monitor() *qmp.Monitor { return v.monitor }

// save writes a label, as a file system would, and each marker to a place of its own.
func (v *standInQEMU) save(o order) bool {
	st, err := v.QueryStatus(context.Background())
	saved := err == nil && st.Running && !v.isSecondary.Load()
	for i, marker := range o.Markers {
		if i == 0 && v.images[0].size() == deviceSize { // only a crosscheck notices these
			saved = saved && v.writeAsVM(i, int64(32+o.N%48), 32*o.N, marker)
			continue
		}
		saved = saved && v.writeAsVM(i, 0, 0, fmt.Sprint("label ", o.N)) && v.writeAsVM(i, int64(1+o.N%7), 32*o.N, marker)
	}
	return saved
}

func (v *standInQEMU) SystemPowerdown(context.Context) error {
	if o := v.lastWords.Swap(nil); o != nil {
		v.save(*o)
	}
	v.closeDisks()
	v.PowerOff()
	v.cutStream()
	return nil
}

func (v *standInQEMU) Kill(ctx context.Context) error {
	v.closeDisks()
	defer v.cutStream()
	return v.QEMU.Kill(ctx)
}

func (v *standInQEMU) closeDisks() {
	for _, m := range v.images {
		m.Close()
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	v.stopServer()
	for _, n := range v.nodes {
		if n.remote != nil {
			n.remote.disconnect()
		}
	}
}

func (v *standInQEMU) cutStream() {
	if conn := v.stream.Swap(nil); conn != nil {
		(*conn).Close()
	}
}

// checkpoint pauses the VM, and returns the time of the event with which it resumes.
func (v *standInQEMU) checkpoint() (resumed time.Time) {
	events, stop := v.Events()
	defer stop()
	v.Stop(context.Background())
	v.Cont(context.Background())
	for e := range events {
		if e.Name == qmp.EventResume {
			return e.Time
		}
	}
	return resumed
}

// PrepareSecondary waits for the state stream, on which each byte stands for a checkpoint.
func (v *standInQEMU) PrepareSecondary(ctx context.Context, socket string) error {
	l, err := net.Listen("unix", socket)
	if err != nil {
		return err
	}
	go func() { <-v.Died(); l.Close() }()
	go accept(l, func(conn net.Conn) {
		v.stream.Store(&conn)
		if unpack(conn, new(byte)) != nil {
			return
		}
		v.Cont(ctx)
		conn.Write(make([]byte, 4)) // COLO's "ready"
		for unpack(conn, new(byte)) == nil {
			v.checkpoint()
		}
		if v.stream.Load() != nil {
			v.QEMU.TriggerCheckpoint(ctx) // without a peer, this reports the end of COLO
		}
	})
	return nil
}

func (v *standInQEMU) StartColo(ctx context.Context, socket string) (time.Time, error) {
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return time.Time{}, err
	}
	v.stream.Store(&conn)
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	conn.Write([]byte{1})
	if err := unpack(conn, new(uint32)); err != nil {
		return time.Time{}, errors.Join(errors.New("migration failed"), err)
	}
	return v.checkpoint(), nil
}

func (v *standInQEMU) TriggerCheckpoint(ctx context.Context) error {
	if conn := v.stream.Load(); conn != nil {
		if _, err := (*conn).Write([]byte{1}); err == nil {
			go v.checkpoint()
			return nil
		}
	}
	return v.QEMU.TriggerCheckpoint(ctx)
}

// LostHeartbeat of a secondary also closes its overlays, as QEMU does when it has committed them.
func (v *standInQEMU) LostHeartbeat(ctx context.Context) (time.Time, error) {
	v.cutStream()
	if v.isSecondary.Swap(false) {
		v.mu.Lock()
		for i := range v.images {
			delete(v.nodes, fmt.Sprint("colod-active", i))
			if m, err := openImage(filepath.Join(v.overlays, fmt.Sprintf("disk%d-active.qcow2", i)), "qcow2"); err == nil {
				m.WriteAt([]byte{1}, 95) // the mark of a stored bitmap
				m.Close()
			}
		}
		v.mu.Unlock()
	}
	return v.QEMU.LostHeartbeat(ctx)
}
