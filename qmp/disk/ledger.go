package disk

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"colod/internal/sys/procstat"
	"colod/internal/util/atomicfile"
)

// This file keeps the ledger, which decides whether the VM may start from this host's images. A
// session is one copy of the VM to a secondary, with the protection that follows. Former images are
// this host's earlier images, which stay under another name until a copy has replaced them
// (aside.go). To commit overlays is to write their content into the images after a takeover
// (takeover.go).

// Ledger is what this host knows of the state of its images. It is one small file in the layout's
// directory; where there is none the images are taken as they are.
type Ledger struct {
	Format int `json:"format"` // ledgerFormat
	// Base is the last session in which these images were made equal to the primary's and followed
	// its writes; Boot is the host's boot in which that happened. After another boot, writes that
	// were in memory only are missing.
	Base string `json:"base_session,omitempty"`
	Boot string `json:"base_boot,omitempty"`
	// Given is the session that gave the VM to another host, whose images were equal to these then.
	// Only that host's copy of the VM may have written them since.
	Given string `json:"given_session,omitempty"`
	// Copying names the session whose copy into these images has begun and not ended.
	Copying string `json:"copying,omitempty"`
	From    string `json:"from,omitempty"` // host whose disk is or was copied
	// Aside: the images here are being renamed, or were, to be kept until a copy of another host's
	// is complete. Until the copy begins, a disk's image is the former image if there is one, and
	// else the file at its path.
	Aside bool `json:"aside,omitempty"`
	// Promoted: the VM has taken over here, and its overlays may hold what the images lack.
	Promoted bool `json:"promoted,omitempty"`
	// Synced: the overlays were on the disk before their commit began, and get a mark at its end.
	Synced bool `json:"overlays_synced,omitempty"`
	// Pending has a bit for each disk whose overlays are to be committed, whatever their marks say.
	Pending uint32 `json:"pending_disks,omitempty"`
	// Committing: the overlays of a dead QEMU are being written into the images.
	Committing bool `json:"committing,omitempty"`
	// Behind names the host that runs the VM without these images.
	Behind string `json:"behind,omitempty"`
	// Chosen: an operator had the VM started from these images, although other hosts may have newer
	// images. Those are kept until they have been replaced by a complete copy.
	Chosen bool `json:"chosen,omitempty"`
	// Unchecked: the VM was started from these images after a time in which anything may have
	// changed them.
	Unchecked bool `json:"unchecked,omitempty"`
}

const (
	ledgerFile   = "ledger.json"
	ledgerFormat = 1
)

func (l *Layout) ledgerPath() string { return filepath.Join(l.Dir, ledgerFile) }

// Ledger reads the ledger.
func (l *Layout) Ledger() (Ledger, error) {
	if g := l.unsaved.Load(); g != nil {
		return *g, nil
	}
	g := Ledger{Format: ledgerFormat}
	b, err := os.ReadFile(l.ledgerPath())
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return g, nil
	case errors.Is(err, fs.ErrPermission), errors.Is(err, unix.ELOOP): // retrying will not help
		return g, fmt.Errorf("%w: %w", ErrLedger, err)
	case err != nil:
		return g, fmt.Errorf("read ledger of disks: %w", err)
	}
	g.Format = 0
	if err = json.Unmarshal(b, &g); err == nil && g.Format != ledgerFormat {
		err = fmt.Errorf("format %d, this colod knows %d", g.Format, ledgerFormat)
	}
	if err != nil {
		return Ledger{Format: ledgerFormat}, fmt.Errorf("%w: %s: %w", ErrLedger, l.ledgerPath(), err)
	}
	return g, nil
}

// write replaces the ledger in one step. Without sync it is safe against the end of a process, not
// of the host.
func (l *Layout) write(g Ledger, sync bool) error {
	fail := func(err error) error { return fmt.Errorf("write ledger of disks: %w", err) }
	if err := atomicfile.MkdirAll(l.Dir, 0o700); err != nil {
		return fail(err)
	}
	b, err := json.MarshalIndent(g, "", "  ")
	if err != nil {
		return fail(err)
	}
	replace := atomicfile.ReplaceQuick
	if sync {
		replace = atomicfile.Replace
	}
	b = append(b, '\n')
	err = replace(l.ledgerPath(), b)
	if errors.Is(err, unix.ENOSPC) || errors.Is(err, unix.EDQUOT) {
		err = overwrite(l.ledgerPath(), b)
	}
	if err != nil {
		return fail(err)
	}
	return nil
}

// overwrite writes an existing file in place, which a full file system still allows for a file as
// small as the ledger. A shorter content is padded, so that a power cut cannot come between the
// write and a change of the length.
func overwrite(path string, b []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	st, err := f.Stat()
	if err == nil {
		_, err = f.Write(append(b, bytes.Repeat([]byte(" "), max(int(st.Size())-len(b), 0))...))
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}

// note is update for what has happened already: if the ledger cannot be written, the change counts
// as long as this process runs.
func (l *Layout) note(sync bool, change func(*Ledger)) error { return l.change(sync, true, change) }

// update changes the ledger before something is done. If it cannot be written, nothing has changed.
func (l *Layout) update(sync bool, change func(*Ledger)) error { return l.change(sync, false, change) }

func (l *Layout) change(sync, happened bool, change func(*Ledger)) error {
	if !l.Replicates() {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	g, err := l.Ledger()
	if err != nil && !errors.Is(err, ErrLedger) { // a ledger that cannot be read is replaced
		return err
	}
	was := g
	change(&g)
	if g == was && l.unsaved.Load() == nil {
		return nil
	}
	switch err := l.write(g, sync); {
	case err == nil:
		l.unsaved.Store(nil)
	case happened:
		l.unsaved.Store(&g)
		return err
	default:
		return err
	}
	return nil
}

// Offer is what a host tells the primary of its images before they are copied.
type Offer struct {
	// Base is a session since which these images have only been written by the primary; "" if there
	// is none.
	Base string `json:"base,omitempty"`
	// Given is the session that gave the VM to the primary, if these images have only been written
	// by the primary since; "" if not.
	Given string `json:"given,omitempty"`
	// Digests names how the host compares its images with others. It is always [Digests].
	Digests string `json:"digests,omitempty"`
	// Saves says that the host keeps snapshots. It is always true.
	Saves bool `json:"saves,omitempty"`
	// Sizes are the sizes of all disks in bytes; nil: as configured.
	Sizes []int64 `json:"sizes,omitempty"`
}

// Offer returns the state of this host's images as the target of a copy.
func (l *Layout) Offer() (Offer, error) {
	o := Offer{Digests: Digests, Saves: true, Sizes: l.Sizes()}
	g, err := l.Ledger()
	switch {
	case errors.Is(err, ErrLedger):
		return o, nil
	case err != nil:
		return Offer{}, err
	}
	if !g.Promoted {
		o.Given = g.Given
	}
	boot, err := procstat.Boot()
	if err != nil {
		return Offer{}, err
	}
	if g.Copying != "" || g.Promoted || g.Boot != boot {
		return o, nil
	}
	o.Base = g.Base
	return o, nil
}

// Touched notes that somebody else may have written the images here: the next copy to them begins
// with a comparison.
func (l *Layout) Touched() error {
	return l.note(true, func(g *Ledger) { g.Base, g.Given = "", "" })
}

// BeginCopy notes that the images here are about to be overwritten with another host's.
func (l *Layout) BeginCopy(session, from string) error {
	return l.update(true, func(g *Ledger) {
		l.interrupted = g.Copying
		g.Copying, g.From, g.Base, g.Promoted, g.Committing, g.Chosen = session, from, "", false, false, false
		g.Synced, g.Pending, g.Unchecked = false, 0, false
	})
}

// Spared notes that the copy that has begun has ended before anything was written to the images
// here. An earlier copy that was interrupted stays unfinished.
func (l *Layout) Spared(session string) error {
	return l.update(true, func(g *Ledger) {
		if g.Copying == session {
			g.Copying = l.interrupted
		}
	})
}

// EndCopy is [Layout.Follow] where nobody needs the former images any more.
func (l *Layout) EndCopy(session string) error {
	if err := l.Follow(session); err != nil {
		return err
	}
	return l.DropFormer()
}

// Follow notes that the images here are equal to the primary's and follow its writes. The note
// survives a loss of power: from then on the VM may be started from them.
func (l *Layout) Follow(session string) error {
	boot, err := procstat.Boot()
	if err != nil {
		return err
	}
	return l.update(true, func(g *Ledger) {
		if g.Copying == session {
			g.Copying, g.Base, g.Boot, g.Behind, g.Given, g.Aside = "", session, boot, "", "", false
		}
	})
}

// Promoting notes that the VM takes over here, with overlays that may not be on the disk.
// [Layout.Promote] does better.
func (l *Layout) Promoting() error { return l.notePromoted(false) }

// Committed notes that what the overlays held is in the images, and removes them. Nothing is done
// unless the VM has taken over here.
func (l *Layout) Committed() error {
	g, err := l.Ledger()
	if err != nil || !g.Promoted {
		return err
	}
	if err := l.update(true, func(g *Ledger) { g.Promoted, g.Committing, g.Synced, g.Pending = false, false, false, 0 }); err != nil {
		return err
	}
	return l.RemoveOverlays()
}

// Doubtful reports whether the images of other hosts may be newer than those here, by an operator's
// choice.
func (l *Layout) Doubtful() bool {
	g, err := l.Ledger()
	return err == nil && g.Chosen
}

// Copied notes that another host has a complete copy.
func (l *Layout) Copied() error {
	return l.update(true, func(g *Ledger) { g.Chosen, g.Unchecked = false, false })
}

// LeftBehind notes that the VM continues on another host without these images.
func (l *Layout) LeftBehind(node string) error {
	return l.note(true, func(g *Ledger) { g.Behind = node })
}

// Usable says why a VM must not be started from the images here, as far as the ledger knows:
// [ErrUnfinished], [ErrStale], [ErrUncertain].
func (l *Layout) Usable() error {
	if !l.Replicates() {
		return nil
	}
	if l.unsaved.Load() != nil {
		_ = l.note(true, func(*Ledger) {}) // the write may succeed by now
	}
	g, err := l.Ledger()
	switch {
	case errors.Is(err, ErrLedger):
		if busy, _ := l.Uncommitted(); busy {
			return fmt.Errorf("%w; it records whether another host has newer disks, and whether the overlays in %s count: "+
				"if the VM had just taken over here, the images may mix two states", err, l.Dir)
		}
		return fmt.Errorf("%w; it records whether another host has newer disks", err)
	case err != nil:
		return err
	case g.Copying != "":
		return fmt.Errorf("the disks here are an %w of those of host %s", ErrUnfinished, g.From)
	case g.Aside:
		return fmt.Errorf("the disks here were to be replaced by those of another host: %w", ErrUnfinished)
	case g.Behind != "":
		return fmt.Errorf("the disks here are %w: the VM continued on host %s", ErrStale, g.Behind)
	}
	return l.checkCertain(g)
}

// Recover makes the images here ready for a VM that starts again from them, or says why they must
// not be used, as [Layout.Usable] does.
func (l *Layout) Recover(ctx context.Context) (repaired bool, err error) {
	if err := l.Usable(); err != nil || !l.Replicates() {
		return false, err
	}
	if err := l.update(true, func(g *Ledger) { g.Given = "" }); err != nil {
		return false, err
	}
	return l.FinishTakeover(ctx, nil)
}
