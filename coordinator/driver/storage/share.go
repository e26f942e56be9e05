package storage

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/internal/util/sparse"
	"colod/internal/util/termsafe"
	"colod/qmp/disk"
)

// Both hosts of a protected VM have the same snapshots. The primary's host compares the lists, and
// copies or deletes what differs. Each request has a connection of the session to itself, and is a
// line of JSON. Images follow in the format of package sparse. "Saved" in a name means a snapshot,
// as in [disk.Saved].
//
// A deleted snapshot stays in a host's list with Deleted set, so that the deletion reaches the
// other host. "Former" images are those that a host has renamed to make way for a copy of the
// disks. After a rollback they stay until that host has the snapshot of the replaced disks.
//
// A session is one period of replication with the other host (session.go). The lock "saving"
// admits one operation on the VM's snapshots at a time. A snapshot is "needed" if another VM
// depends on one of its images (needed.go).

// savedRequest is what the primary's host asks of the other one.
type savedRequest struct {
	Op    string      `json:"op"`              // list, put, get, delete, same or restart
	Saved *disk.Saved `json:"saved,omitempty"` // the snapshot to put, get or delete
}

// savedAnswer is the other host's answer. A put gets two answers: one before the images are sent,
// and one when they have arrived.
type savedAnswer struct {
	All []disk.Saved `json:"all,omitempty"` // of list
	// Former, in the answer to list, says that the host waits for the request "same", for example
	// to delete its former images.
	Former bool   `json:"former,omitempty"`
	Error  string `json:"error,omitempty"`
}

// maxSavedLine bounds a request or an answer, in bytes.
const maxSavedLine = 4 << 20

func readSaved(r *bufio.Reader, v any) error {
	b, err := r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		return fmt.Errorf("a line of more than %d bytes", maxSavedLine)
	} else if err != nil {
		return err
	}
	return json.Unmarshal(b, v)
}

// share makes the snapshots of both hosts the same, if the VM is protected. The caller has locked
// saving.
func (r *Requests) share(ctx context.Context, tell func(api.SnapshotProgress)) error {
	s := r.findProtectedSession()
	if s == nil {
		return errors.New("the VM is not protected")
	}
	mine, err := r.layout.Saved()
	if err != nil {
		return err
	}
	list, err := r.askSaved(ctx, s, savedRequest{Op: "list"}, nil)
	if err != nil {
		return err
	}
	find := func(all []disk.Saved, id string) *disk.Saved {
		if i := slices.IndexFunc(all, func(s disk.Saved) bool { return s.ID == id }); i >= 0 {
			return &all[i]
		}
		return nil
	}
	var errs []error
	for i := range mine {
		if err := r.shareOne(ctx, s, &mine[i], find(list.All, mine[i].ID), tell); err != nil {
			errs = append(errs, fmt.Errorf("snapshot %s: %w", mine[i].Name, err))
		}
	}
	for i := range list.All {
		if theirs := &list.All[i]; find(mine, theirs.ID) == nil && !theirs.Deleted {
			if err := r.fetch(ctx, s, theirs, tell); err != nil {
				errs = append(errs, fmt.Errorf("snapshot %s: %w", theirs.Name, err))
			}
		}
	}
	s.isShared.Store(errs == nil)
	if errs == nil && list.Former {
		_, err = r.askSaved(ctx, s, savedRequest{Op: "same"}, nil)
		return err
	}
	return errors.Join(errs...)
}

// listTimeout is how long a list of the snapshots waits for the other host's.
const listTimeout = 2 * time.Second

// listUnshared lists the snapshots of both hosts before they are shared. known are those of this
// host. Their descriptions name the other host as a holder even if it has been replaced since, so
// that host counts only for those that it lists now.
func (r *Requests) listUnshared(s *Session, known []disk.Saved) ([]api.Snapshot, error) {
	ctx, cancel := context.WithTimeout(r.Ctx, listTimeout)
	defer cancel()
	theirs := map[string]disk.Saved{}
	list, err := r.askSaved(ctx, s, savedRequest{Op: "list"}, nil)
	if err == nil {
		for _, saved := range list.All {
			if !saved.Deleted && r.layout.ValidSaved(&saved) == nil {
				theirs[saved.ID] = saved
			}
		}
	}
	for i := range known {
		if _, has := theirs[known[i].ID]; !has {
			known[i].Nodes = slices.DeleteFunc(known[i].Nodes, func(host string) bool { return host == s.With })
		}
		delete(theirs, known[i].ID)
	}
	all := r.describeAll(known)
	// An empty list would tell colod host remove that the other host has nothing to lose.
	if err != nil && len(all) == 0 {
		return all, fmt.Errorf("ask host %s for its snapshots: %w", s.With, err)
	}
	for _, saved := range theirs {
		only := r.describe(&saved)
		only.Nodes = []string{s.With}
		for i := range only.Disks {
			only.Disks[i].Path = "" // a file here belongs to another snapshot with that name
		}
		if !only.Foreign {
			all = append(all, only)
		}
	}
	slices.SortStableFunc(all, func(a, b api.Snapshot) int { return a.Time.Compare(b.Time) })
	return all, nil
}

// shareOne makes a snapshot that is known here the same on the other host. theirs is nil if that
// host does not know the snapshot.
func (r *Requests) shareOne(ctx context.Context, s *Session, mine, theirs *disk.Saved, tell func(api.SnapshotProgress)) error {
	_, missing := r.layout.SavedFiles(mine)
	switch {
	case mine.Deleted && (theirs == nil || theirs.Deleted):
		return nil
	case mine.Deleted:
		_, err := r.askSaved(ctx, s, savedRequest{Op: "delete", Saved: mine}, nil)
		return err
	case theirs != nil && theirs.Deleted:
		return r.deleteUnneeded(mine.ID)
	case missing != nil && theirs != nil: // the images here are lost, and the other host has them
		return r.fetch(ctx, s, theirs, tell)
	case missing != nil:
		return missing
	case theirs == nil:
		if _, err := r.askSaved(ctx, s, savedRequest{Op: "put", Saved: mine}, tell); err != nil {
			return err
		}
	}
	// Both hosts have the snapshot now. Save that in its description, unless it is there already.
	if slices.Equal(mine.Nodes, []string{s.With}) {
		return nil
	}
	mine.Nodes = []string{s.With}
	return r.layout.Describe(mine)
}

// fetch copies a snapshot of the other host to this one.
func (r *Requests) fetch(ctx context.Context, s *Session, theirs *disk.Saved, tell func(api.SnapshotProgress)) error {
	if err := r.layout.ValidSaved(theirs); err != nil {
		return err
	}
	_, err := r.askSaved(ctx, s, savedRequest{Op: "get", Saved: theirs}, tell)
	return err
}

// savedProgress returns a function that reports the progress of all images of a snapshot as one
// sum, at most once a second.
func savedProgress(what string, s *disk.Saved, tell func(api.SnapshotProgress)) func(sent int64) {
	var total, before, last int64
	for _, d := range s.Parts() {
		total += d.Bytes
	}
	told := time.Now()
	return func(sent int64) {
		if sent < last {
			before += last // the next image
		}
		last = sent
		if now := time.Now(); now.Sub(told) >= time.Second {
			told = now
			tell(api.SnapshotProgress{What: what, Done: min(before+sent, total), Total: total})
		}
	}
}

// askSaved carries out one request on the other host.
func (r *Requests) askSaved(ctx context.Context, s *Session, req savedRequest, tell func(api.SnapshotProgress)) (*savedAnswer, error) {
	conn, err := s.connect(ctx, forSaved)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	defer context.AfterFunc(s.Ctx, func() { conn.Close() })()
	a, err := r.talkSaved(conn, s.With, req, tell)
	if err != nil && ctx.Err() != nil {
		err = ctx.Err()
	}
	return a, err
}

// talkSaved sends a request to the host with, receives the answer, and transfers the images of a
// get or put.
func (k *Disks) talkSaved(conn net.Conn, with string, req savedRequest, tell func(api.SnapshotProgress)) (*savedAnswer, error) {
	if err := json.NewEncoder(conn).Encode(req); err != nil {
		return nil, err
	}
	r := bufio.NewReaderSize(conn, maxSavedLine)
	a, err := receiveSaved(r)
	if err == nil && req.Op == "get" {
		err = k.receiveImages(r, *req.Saved, with)
	}
	if err == nil && req.Op == "put" {
		if err = k.sendImages(conn, req.Saved, savedProgress("copying snapshot "+req.Saved.Name+" to host "+with, req.Saved, tell)); err == nil {
			_, err = receiveSaved(r)
		}
	}
	return a, err
}

func receiveSaved(r *bufio.Reader) (*savedAnswer, error) {
	a := new(savedAnswer)
	err := readSaved(r, a)
	if err == nil && a.Error != "" {
		err = errors.New(a.Error)
	}
	return a, err
}

// answerSaved carries out a request of the primary's host.
func (k *Disks) answerSaved(ctx context.Context, conn net.Conn, s *Session) error {
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	defer context.AfterFunc(s.Ctx, func() { conn.Close() })()
	r := bufio.NewReaderSize(conn, maxSavedLine)
	var req savedRequest
	if err := readSaved(r, &req); err != nil {
		return err
	}
	answer := func(all []disk.Saved, err error) error {
		a := savedAnswer{All: all, Former: req.Op == "list" && k.Book.AwaitsSnapshot()}
		if err != nil {
			a.Error = "host " + k.Host + ": " + termsafe.Foreign(sentence(err))
		}
		return errors.Join(err, json.NewEncoder(conn).Encode(a))
	}
	switch req.Op {
	case "list":
		return answer(k.savedHere())
	case "same": // both hosts have the same snapshots, so the former images may go
		return answer(nil, k.Book.NoteSnapshots())
	// A primary's host may announce that a start follows the shutdown for a rollback. There is
	// nothing to do, because that host's status brings the stored request (package restart).
	case "restart":
		return answer(nil, nil)
	}
	if req.Saved == nil {
		return answer(nil, errors.New("the snapshot is not named"))
	}
	if err := k.layout.ValidSaved(req.Saved); err != nil {
		return answer(nil, err)
	}
	switch req.Op {
	case "put":
		err := k.layout.MayReceive(req.Saved)
		if err == nil {
			err = k.refuseNeeded(*req.Saved)
		}
		if err := answer(nil, err); err != nil {
			return err
		}
		return answer(nil, k.receiveImages(r, *req.Saved, s.With))
	case "get":
		_, err := k.layout.SavedFiles(req.Saved)
		if err := answer(nil, err); err != nil {
			return err
		}
		return k.sendImages(conn, req.Saved, func(int64) {})
	case "delete":
		return answer(nil, k.deleteUnneeded(req.Saved.ID))
	}
	return answer(nil, fmt.Errorf("%q is not known", req.Op))
}

// savedHere returns the snapshots that are complete here, and those that were deleted.
func (k *Disks) savedHere() ([]disk.Saved, error) {
	all, err := k.layout.Saved()
	return slices.DeleteFunc(all, func(s disk.Saved) bool {
		_, err := k.layout.SavedFiles(&s)
		return err != nil
	}), err
}

func (k *Disks) sendImages(w io.Writer, s *disk.Saved, sent func(int64)) error {
	files, err := k.layout.SavedFiles(s)
	if err != nil {
		return err
	}
	for _, path := range files {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		err = sparse.Send(w, f, sent)
		f.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// receiveImages stores the images of a snapshot that the host from sends. The snapshot is listed
// only when all of them are on the disk.
func (k *Disks) receiveImages(r io.Reader, s disk.Saved, from string) (err error) {
	if err := errors.Join(k.layout.MayReceive(&s), k.refuseNeeded(s)); err != nil {
		return err
	}
	defer func() {
		if err != nil {
			k.layout.Discard(&s)
		}
	}()
	for _, d := range s.Parts() {
		f, err := k.layout.Receiving(&s, d)
		if err != nil {
			return err
		}
		err = sparse.Receive(r, f, api.MostImage(d.Size))
		if err == nil {
			err = f.Sync()
		}
		if err = errors.Join(err, f.Close()); err != nil {
			return err
		}
	}
	s.Nodes = []string{from}
	return k.layout.Keep(&s)
}

// shareEvery is the time between the first two attempts to have the same snapshots on both hosts.
// Later attempts are rarer.
const shareEvery = 10 * time.Second

// ShareLater tries to have the same snapshots on both hosts until that is so, or the session ends.
func (r *Requests) ShareLater(s *Session) {
	if s == nil || !r.Replicates() || !s.sharing.CompareAndSwap(false, true) {
		return
	}
	defer s.sharing.Store(false)
	for wait := shareEvery; ; {
		select {
		case <-s.Ctx.Done():
			return
		case <-r.Ctx.Done():
			return
		case <-time.After(wait):
		}
		if r.findProtectedSession() != s || !r.saving.TryLock() {
			continue
		}
		ctx, cancel := context.WithCancel(r.Ctx)
		r.sharing.Store(&cancel)
		err := r.share(ctx, func(api.SnapshotProgress) {})
		cancel()
		r.saving.Unlock()
		r.sharing.CompareAndSwap(&cancel, nil)
		if err == nil {
			return
		}
		wait = min(2*wait, 30*time.Minute)
		r.Log.Warn().Err(err).Msg("the snapshots of both hosts differ")
	}
}
