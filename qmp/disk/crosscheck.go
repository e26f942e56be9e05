package disk

import (
	"context"
	"strings"

	"colod/qmp/disk/activitylog"
	"colod/qmp/nbd"
)

// This file checks, before a copy, that the VM's recorded writes explain each difference between
// the two hosts' images. See [activitylog.Crosscheck]. The writes are recorded in QEMU's bitmaps
// (bitmap.go) and in the activity logs (activity.go). Each record belongs to a session, which is
// one period of protection with one secondary.

func (s *Sync) isCrosschecked(i int) bool { return s.Crosscheck != nil && s.Crosscheck.Terms[i] != "" }

// crosscheckDisk returns [ErrUnexplained] unless a bitmap or an activity log has each of the parts
// in which a disk differs. It needs no [Trail], the other host's note of its last session: QEMU has
// bitmaps only since its last session, and the content shows whether the other image is from then.
func (l *Layout) crosscheckDisk(ctx context.Context, q QMP, s *Sync, i int, differs []nbd.Range) error {
	if len(differs) > 0 && s.Crosscheck.Terms[i] == activitylog.Nowhere {
		return ErrUnexplained
	}
	ns, err := nodes(ctx, q)
	if err != nil {
		return err
	}
	var written []obj
	differs = sorted(differs)
	for _, node := range []string{nodeDisk(i), nodeBase(i)} {
		for _, b := range ns[node].Bitmaps {
			session, _, isRecord := parseBitmap(b.Name)
			if isRecord {
				written = append(written, bitmapOf(node, b.Name))
			}
			if session, hasMoved := strings.CutSuffix(session, givenSuffix); hasMoved && s.Crosscheck.Terms[i] == activitylog.Logged {
				_, differs = divide(differs, l.findLogged(s.Crosscheck.Logs, session, i))
			}
		}
	}
	if differs, err = unwritten(ctx, q, s, i, differs, written); len(differs) > 0 && err == nil {
		return ErrUnexplained
	}
	return err
}

// findLogged returns the regions of a disk from the activity log, among logs, that belongs to
// session.
func (l *Layout) findLogged(logs [][]byte, session string, i int) []nbd.Range {
	for _, log := range logs {
		if regions, err := activitylog.Parse(log, session, l.Sizes()); err == nil {
			return regions[i]
		}
	}
	return nil
}
