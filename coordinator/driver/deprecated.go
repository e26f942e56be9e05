package driver

import (
	"context"
	"fmt"
	"io"
	"net"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/console"
	"colod/coordinator/session"
	"colod/proxy"
)

// This file keeps the names that earlier releases exported, so that programs which use them still
// compile.
//
// Everything here is deprecated. Each name says what replaces it, and new code uses that.

// Console is the former name of [console.Console].
//
// Deprecated: Use [console.Console].
type Console = console.Console

// Screen is the former name of [console.Screen].
//
// Deprecated: Use [console.Screen].
type Screen = console.Screen

// Greeting is the former name of [session.Greeting].
//
// Deprecated: Use [session.Greeting].
type Greeting = session.Greeting

// ErrElsewhere is the former name of [console.ErrElsewhere].
//
// Deprecated: Use [console.ErrElsewhere].
var ErrElsewhere = console.ErrElsewhere

// ErrNoScreen is the former name of [console.ErrNoScreen].
//
// Deprecated: Use [console.ErrNoScreen].
var ErrNoScreen = console.ErrNoScreen

// OffersDifferences is the former name of [session.OffersDifferences].
//
// Deprecated: Use [session.OffersDifferences].
const OffersDifferences = session.OffersDifferences

// ArbiterLimit returns the timeout of one request to the witness.
//
// Deprecated: Use [config.Arbiter.Limit].
func ArbiterLimit(cfg *config.Config) time.Duration { return cfg.Arbiter.Limit() }

// Clip shortens a text to 1000 bytes and marks the cut with three dots.
//
// Deprecated: The driver shortens its messages itself.
func Clip(s string) string {
	const limit = 1000
	if len(s) <= limit {
		return s
	}
	return s[:limit] + "..."
}

// ReadGreeting reads the greeting of a state or disk connection.
//
// Deprecated: Use [session.ReadGreeting].
func ReadGreeting(r io.Reader) (*Greeting, error) { return session.ReadGreeting(r) }

// Refuse answers a greeting with reason, and returns reason.
//
// Deprecated: Use [session.Refuse].
func Refuse(conn io.Writer, reason error) error { return session.Refuse(conn, reason) }

// AcceptState joins a state connection of another host with the QEMU on this host.
//
// Deprecated: Use [Sessions.AcceptState].
func (d *Driver) AcceptState(ctx context.Context, conn, raw net.Conn, from string, g *Greeting, plain bool) error {
	return d.Sessions.AcceptState(ctx, &session.Stream{Conn: conn, Raw: raw, From: from, Plain: plain, Greeting: g})
}

// AcceptDisk serves a disk connection of another host.
//
// Deprecated: Use [Sessions.AcceptDisk].
func (d *Driver) AcceptDisk(ctx context.Context, conn, raw net.Conn, from string, g *Greeting, plain bool) error {
	return d.Sessions.AcceptDisk(ctx, &session.Stream{Conn: conn, Raw: raw, From: from, Plain: plain, Greeting: g})
}

// ExpectLink returns an error unless h belongs to the current session.
//
// Deprecated: Use [Sessions.ExpectLink].
func (d *Driver) ExpectLink(h proxy.Hello) error { return d.Sessions.ExpectLink(h) }

// LeavePath closes the session's connections to a host that use a failed network path.
//
// Deprecated: Use [Sessions.Leave].
func (d *Driver) LeavePath(name string, over func(local, remote net.Addr) bool) {
	d.Sessions.Leave(name, over)
}

// Meet adds a host to the VM's peers.
//
// Deprecated: Use [Peers.Meet].
func (d *Driver) Meet(name string) { d.Peers.Meet(name) }

// PeerUp reports that a peer has connected.
//
// Deprecated: Use [Peers.Up].
func (d *Driver) PeerUp(name string) { d.Peers.Up(name) }

// PeerDown reports that a peer is lost.
//
// Deprecated: Use [Peers.Down].
func (d *Driver) PeerDown(name, reason string) { d.Peers.Down(name, reason) }

// TellUp reports a host to the pair machine if the host is connected.
//
// Deprecated: Use [Peers.Tell].
func (d *Driver) TellUp(name string) { d.Peers.Tell(name) }

// Adopt takes over a running QEMU that another program started.
//
// Deprecated: Use Adopt of Driver.Custody.
func (d *Driver) Adopt(ctx context.Context, req api.AdoptRequest) (*api.AdoptAnswer, error) {
	return d.Custody.Adopt(ctx, req)
}

// Release stops protecting the VM and leaves its QEMU running.
//
// Deprecated: Use Release of Driver.Custody.
func (d *Driver) Release(ctx context.Context, req api.ReleaseRequest) error {
	return d.Custody.Release(ctx, req)
}

// Backup takes a snapshot of the disks, passes it to begun, and waits for the end of the backup.
//
// Deprecated: Use Backup of [Driver.Backups].
func (d *Driver) Backup(ctx context.Context, req api.BackupRequest, begun func(*api.BackupSnapshot) error) error {
	return d.Backups().Backup(ctx, req, nil, begun)
}

// BackupProgress records the progress of a backup's reader.
//
// Deprecated: Use Progress of [Driver.Backups].
func (d *Driver) BackupProgress(id string, p api.BackupProgress) error {
	return d.Backups().Progress(id, p)
}

// BackupReader returns a function that serves a backup's snapshot to a client.
//
// Deprecated: Use Reader of [Driver.Backups].
func (d *Driver) BackupReader(id string) (func(io.ReadWriteCloser) error, error) {
	return d.Backups().Reader(id)
}

// ResizeDisks enlarges the disks of an unprotected VM to their configured sizes.
//
// Deprecated: Use Resize of [Driver.Disks].
func (d *Driver) ResizeDisks(ctx context.Context) ([]api.DiskResized, error) {
	return d.Disks().Resize(ctx)
}

// Record records the inputs and results of one network card's comparison.
//
// Deprecated: Use Record of Driver.Reports.
func (d *Driver) Record(ctx context.Context, mac string, length time.Duration, begin func() (io.Writer, func() error)) error {
	return d.Reports.Record(ctx, mac, length, begin)
}

// ReportStats returns the counters of reports and tolerances.
//
// Deprecated: Use Stats of Driver.Reports.
func (d *Driver) ReportStats() api.ReportStats { return d.Reports.Stats() }

// Dir returns the directory of the VM's files.
//
// Deprecated: Use Dir of Driver.Console.
func (d *Driver) Dir() string { return d.Console.Dir }

// Screen connects to the VM's screen.
//
// Deprecated: Use [console.Guest.OpenScreen].
func (d *Driver) Screen(ctx context.Context) (*Screen, error) { return d.Console.OpenScreen(ctx) }

// Typed requests a checkpoint after console input.
//
// Deprecated: Use [console.Guest.Typed].
func (d *Driver) Typed() { d.Console.Typed() }

// WaitForVM waits until the QEMU on this host has ended or was released, or until ctx ends.
//
// Deprecated: Use [console.Guest.Wait].
func (d *Driver) WaitForVM(ctx context.Context) { d.Console.Wait(ctx) }

// HasVM reports whether a QEMU of the VM runs on this host.
//
// Deprecated: Use [Driver.VM].
func (d *Driver) HasVM() bool { return d.VM() != nil }

// Kill ends the QEMU on this host as a failure would.
//
// Deprecated: Use Kill of [Driver.VM].
func (d *Driver) Kill(ctx context.Context) error {
	qemu := d.VM()
	if qemu == nil {
		return fmt.Errorf("VM %s does not run on host %s", d.Name(), d.node)
	}
	return qemu.Kill(ctx)
}

// KVM reports whether the QEMU on this host runs with KVM. known is false if there is no QEMU that
// answers.
//
// Deprecated: Use Accel of [Driver.VM].
func (d *Driver) KVM(ctx context.Context) (enabled, known bool) {
	qemu := d.VM()
	if qemu == nil {
		return false, false
	}
	monitor, err := qemu.QMP()
	if err != nil {
		return false, false
	}
	var kvm struct {
		Enabled bool `json:"enabled"`
	}
	err = monitor.Run(ctx, "query-kvm", nil, &kvm)
	return kvm.Enabled, err == nil
}
