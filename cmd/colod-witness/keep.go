package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log"
	"os"
	"path/filepath"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/sys/unix"

	"colod/internal/certs"
)

// keeper maintains the running etcd of one group of hosts, whose directory is the site (site.go).
// It makes backups, keeps disk space free, and warns before the certificate expires. The reserve is
// a file that holds disk space back for etcd.
type keeper struct {
	*site
	client *clientv3.Client
	now    func() time.Time
	told   map[string]time.Time // by problem
}

// Space on the disk, in bytes.
const (
	roomToStart = 64 << 20  // for a new witness, and below that status reports it
	roomToKeep  = 32 << 20  // below that the reserve is given up, and no backup is made
	reserved    = 32 << 20  // size of the reserve
	roomForIt   = 256 << 20 // free space that is needed to make the reserve
	wasted      = 8 << 20   // unused space in the database that justifies defragmenting it
)

// tellEvery is how often the same problem is logged.
const tellEvery = 24 * time.Hour

// look is called every minute.
func (k *keeper) look(ctx context.Context) {
	for _, f := range []func(context.Context) error{k.certificate, k.disk, k.database, k.backup} {
		if err := f(ctx); err != nil && ctx.Err() == nil {
			k.tell(err.Error())
		}
	}
}

func (k *keeper) tell(problem string) {
	if k.told == nil {
		k.told = map[string]time.Time{}
	}
	if last, ok := k.told[problem]; ok && k.now().Sub(last) < tellEvery {
		return
	}
	k.told[problem] = k.now()
	log.Print(problem)
}

func (s *site) certificate() (tls.Certificate, error) {
	return tls.LoadX509KeyPair(s.member(), s.member())
}

func (k *keeper) certificate(context.Context) error {
	c, err := k.site.certificate()
	if err != nil {
		return err
	}
	return k.ending(c)
}

// ending is an error if the certificate ends soon.
func (s *site) ending(c tls.Certificate) error {
	if end := certs.EndsSoon(c.Leaf); end != "" {
		return fmt.Errorf("the certificate of this witness %s, and the hosts do not connect after that: run colod cert renew on a host of %s. "+
			"If that fails, run colod setup --witness there, and type here the line that it shows", end, s.First)
	}
	return nil
}

// free is the space on the disk of dir for its owner.
func free(dir string) (int64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return 0, fmt.Errorf("free space of %s: %w", dir, err)
	}
	return int64(st.Bavail) * int64(st.Bsize), nil
}

// The reserve is a file that takes space while there is enough. Where others fill the disk, etcd
// gets it. Else etcd would end, and no host could take over.
func (s *site) reserve() string { return filepath.Join(s.dir, "reserve") }

func (k *keeper) disk(context.Context) error {
	left, err := free(k.dir)
	if err != nil {
		return err
	}
	_, missing := os.Stat(k.reserve())
	switch {
	case left >= roomForIt && errors.Is(missing, fs.ErrNotExist):
		return makeReserve(k.reserve())
	case left < roomToKeep && missing == nil:
		if err := os.Remove(k.reserve()); err != nil {
			return err
		}
		log.Printf("the disk of %s is nearly full: etcd gets the %d MiB that were reserved for that", k.dir, reserved>>20)
	}
	return k.full(left)
}

func (s *site) full(left int64) error {
	if left >= roomToStart {
		return nil
	}
	return fmt.Errorf("the disk of %s is nearly full, and without space the witness ends: free some", s.dir)
}

func makeReserve(path string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	err = errors.Join(unix.Fallocate(int(f.Fd()), 0, 0, reserved), f.Close())
	if errors.Is(err, unix.EOPNOTSUPP) { // the file stays empty, and is not tried again
		return nil
	}
	return err
}

// room gives etcd the reserve before it starts on a full disk, where it could not say what is
// wrong.
func (k *keeper) room() error {
	left, err := free(k.dir)
	if err != nil || left >= roomToKeep {
		return err
	}
	if err := os.Remove(k.reserve()); err == nil || left > 0 {
		return nil
	}
	return fmt.Errorf("the disk of %s is full, and etcd cannot start: free at least %d MiB", k.dir, roomToKeep>>20)
}

// database makes the database smaller where that is worth it, and lets etcd write again after it
// was full.
func (k *keeper) database(ctx context.Context) error {
	st, err := k.client.Status(ctx, "")
	if err != nil {
		return fmt.Errorf("ask etcd for its state: %w", err)
	}
	alarms, err := k.client.AlarmList(ctx)
	if err != nil {
		return fmt.Errorf("ask etcd for its alarms: %w", err)
	}
	if len(alarms.Alarms) > 0 {
		if _, err := k.client.Compact(ctx, st.Header.Revision, clientv3.WithCompactPhysical()); err != nil {
			log.Printf("compact etcd: %v", err) // it may be compacted already
		}
	} else if st.DbSize-st.DbSizeInUse < max(wasted, st.DbSizeInUse) {
		return nil
	}
	if _, err := k.client.Defragment(ctx, ""); err != nil {
		return fmt.Errorf("make etcd's database smaller: %w", err)
	}
	if st, err = k.client.Status(ctx, ""); err != nil {
		return fmt.Errorf("ask etcd for its state: %w", err)
	}
	for _, a := range alarms.Alarms {
		if a.Alarm != pb.AlarmType_NOSPACE || st.DbSize > quota/2 {
			return fmt.Errorf("etcd has the alarm %s, with a database of %d MiB: see \"A full etcd\" in docs/troubleshooting.md", a.Alarm, st.DbSize>>20)
		}
		if _, err := k.client.AlarmDisarm(ctx, (*clientv3.AlarmMember)(a)); err != nil {
			return fmt.Errorf("let etcd write again: %w", err)
		}
		log.Print("etcd's database was full. It is smaller now, and takes writes again")
	}
	return nil
}
