package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/etcdutl/v3/snapshot"

	"colod/internal/util/atomicfile"
)

// This file backs up and restores the etcd of one group of hosts. A site (site.go) is that group's
// directory on the witness. The keeper (keep.go) maintains the running etcd, and asks every minute
// whether a backup is due.

const (
	backupEvery = 10 * time.Minute // at most, and only after a change
	backupsKept = 30
)

// saved is a backup: a snapshot of etcd with its checksum, as etcdctl snapshot save makes it.
type saved struct {
	path     string
	at       time.Time
	revision int64 // of etcd
}

const stamp = "20060102T150405Z"

var savedName = regexp.MustCompile(`^(\d{8}T\d{6}Z)-(\d+)\.db$`)

func parseSaved(path string) (b saved, ok bool) {
	m := savedName.FindStringSubmatch(filepath.Base(path))
	if m == nil {
		return b, false
	}
	at, err := time.Parse(stamp, m[1])
	revision, err2 := strconv.ParseInt(m[2], 10, 64)
	return saved{path, at, revision}, err == nil && err2 == nil
}

// backups are those of the site, the newest one first.
func (s *site) backups() (all []saved, err error) {
	found, err := os.ReadDir(filepath.Join(s.dir, "backups"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range found {
		if b, ok := parseSaved(filepath.Join(s.dir, "backups", e.Name())); ok {
			all = append(all, b)
		}
	}
	text, _ := os.ReadFile(s.order()) // without it, the revisions decide
	order := strings.Fields(string(text))
	rank := func(b saved) int { return slices.Index(order, filepath.Base(b.path)) }
	slices.SortFunc(all, func(a, b saved) int {
		return cmp.Or(cmp.Compare(rank(b), rank(a)), cmp.Compare(b.revision, a.revision), b.at.Compare(a.at))
	})
	return all, nil
}

// order is the path of the file that lists the backups in the order in which they were made. Their
// names cannot tell that: the clock of a small machine goes back, and so does etcd's revision after
// a restore.
func (s *site) order() string { return filepath.Join(s.dir, "backups.order") }

// noteOrder comes before the backup is written, so that a power cut leaves no new one unlisted.
func (s *site) noteOrder(name string, earlier []saved) error {
	var text strings.Builder
	for _, b := range slices.Backward(earlier) {
		if old := filepath.Base(b.path); old != name {
			text.WriteString(old + "\n")
		}
	}
	return atomicfile.Replace(s.order(), []byte(text.String()+name+"\n"))
}

// backup writes a snapshot after a change, and removes the oldest ones.
func (k *keeper) backup(ctx context.Context) error {
	all, err := k.backups()
	if err != nil {
		return err
	}
	st, err := k.client.Status(ctx, "")
	if err != nil {
		return fmt.Errorf("back up etcd: %w", err)
	}
	// The backup of a witness that has lost its data must not become the newest one.
	if isEmpty, err := k.isEmpty(ctx); err != nil || isEmpty {
		return err
	}
	if len(all) > 0 && (all[0].revision == st.Header.Revision || k.now().Sub(all[0].at).Abs() < backupEvery) {
		return nil
	}
	if left, err := free(k.dir); err != nil || left < roomToKeep+2*st.DbSizeInUse {
		return errors.Join(err, fmt.Errorf("no backup is made, because the disk of %s is nearly full", k.dir))
	}
	path := filepath.Join(k.dir, "backups", fmt.Sprintf("%s-%d.db", k.now().UTC().Format(stamp), st.Header.Revision))
	if err := k.noteOrder(filepath.Base(path), all); err != nil {
		return fmt.Errorf("back up etcd: %w", err)
	}
	if err := k.save(ctx, path); err != nil {
		return fmt.Errorf("back up etcd: %w", err)
	}
	for _, b := range all[min(len(all), backupsKept-1):] {
		err = errors.Join(err, os.Remove(b.path))
	}
	return err
}

// isEmpty reports whether etcd has no keys besides those about the witness's own certificates.
func (k *keeper) isEmpty(ctx context.Context) (bool, error) {
	res, err := k.client.Txn(ctx).Then(
		clientv3.OpGet("", clientv3.WithPrefix(), clientv3.WithCountOnly()), clientv3.OpGet("/colod-witness/", clientv3.WithPrefix(), clientv3.WithCountOnly()),
	).Commit()
	if err != nil {
		return false, fmt.Errorf("back up etcd: %w", err)
	}
	return res.Responses[0].GetResponseRange().Count == res.Responses[1].GetResponseRange().Count, nil
}

func (k *keeper) save(ctx context.Context, path string) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	in, err := k.client.Snapshot(ctx)
	if err != nil {
		return err
	}
	defer in.Close()
	part := path + ".part" // the next backup of this second replaces it
	f, err := os.OpenFile(part, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, in)
	if err = errors.Join(err, f.Sync(), f.Close()); err == nil {
		err = os.Rename(part, path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(part))
	}
	return atomicfile.SyncDir(filepath.Dir(path))
}

// restore replaces the data of etcd by a backup. The old data stay in the directory that restore
// returns. from may be "", for the newest backup.
func (s *site) restore(from string, now time.Time) (was string, err error) {
	lock, err := s.lock()
	if err != nil {
		return "", err
	}
	defer lock.Close()
	if from == "" {
		all, err := s.backups()
		if err != nil {
			return "", err
		}
		if len(all) == 0 {
			return "", fmt.Errorf("%s has no backup; name a file of another place", filepath.Join(s.dir, "backups"))
		}
		from = all[0].path
	}
	token, err := s.token()
	if err != nil {
		return "", err
	}
	fresh := s.data() + ".restored"
	if err := os.RemoveAll(fresh); err != nil {
		return "", err
	}
	err = snapshot.NewV3(logger()).Restore(snapshot.RestoreConfig{
		SnapshotPath: from, Name: memberName, OutputDataDir: fresh, PeerURLs: []string{peerURL},
		InitialCluster: memberName + "=" + peerURL, InitialClusterToken: token,
	})
	if err != nil {
		return "", errors.Join(fmt.Errorf("restore %s: %w; nothing was changed", from, err), os.RemoveAll(fresh))
	}
	was = s.data() + "." + now.UTC().Format(stamp)
	if err := os.Rename(s.data(), was); errors.Is(err, fs.ErrNotExist) {
		was = ""
	} else if err != nil {
		return "", err
	}
	if err := os.Rename(fresh, s.data()); err != nil {
		return was, err
	}
	os.Remove(s.startMark()) // its advice is followed
	log.Printf("restored %s", from)
	return was, errors.Join(atomicfile.SyncDir(s.dir), s.own())
}
