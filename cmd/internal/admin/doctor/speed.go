package doctor

import (
	"context"
	"crypto/rand"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
	"colod/internal/util/bounded"
)

// A takeover waits for the witness, and for the disk of state_dir. This file times both.

const (
	slowWitness = 50 * time.Millisecond // for one write; see docs/install.md
	// A takeover during a large write has so many requests and bytes for state_dir, with one disk
	// and the defaults. In general it has 20 requests, 20 more per disk, and one for each separate
	// place that is written in each of the two overlays. Its bytes are those of the overlays: twice
	// what the VM may write between two checkpoints, plus 16 MiB.
	takeoverRequests, takeoverBytes = 40, 150 << 20
	slowTakeover                    = time.Second

	sampleBytes = 16 << 20
	sampleLimit = 10 * time.Second
)

// timeMedian returns the usual time of a step.
func timeMedian(step func() error) (time.Duration, error) {
	times := make([]time.Duration, 5)
	for i := range times {
		began := time.Now()
		if err := step(); err != nil {
			return 0, err
		}
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	return times[len(times)/2], nil
}

// timeWitness asks for writes that change nothing. Other checks report a witness that fails.
func timeWitness(ctx context.Context, add adder, c *config.Config) {
	e, kept := c.Arbiter.Etcd, witness.Kept(filepath.Join(c.StateDir, "arbiter.id"))
	if id, _ := kept.Read(); e == nil || id == "" { // only the daemon may name a new witness
		return
	}
	a, err := etcd.Open(ctx, etcd.Config{
		Endpoints: e.Endpoints, Prefix: strings.TrimSuffix(e.Prefix, "/"), Timeout: e.Timeout.D(), Kept: kept,
		TLS: etcd.TLS{CA: e.CA, Cert: e.Cert, Key: e.Key, ServerName: e.ServerName},
	})
	if err != nil {
		return
	}
	defer a.Close()
	took, err := timeMedian(func() error { return a.Ready(ctx) })
	switch took = took.Round(100 * time.Microsecond); {
	case err != nil:
		add("witness", Note, "", "a write could not be timed: %v", err)
	case took > slowWitness:
		add("witness", Note, "give the witness a faster disk, or move it closer to the hosts, so that a write takes under "+slowWitness.String(),
			"a write takes %v, and a takeover waits for up to four of them", took)
	default:
		add("witness", OK, "", "a write takes %v", took)
	}
}

// timeStateDir estimates how long the overlays of a takeover take. The check of the directory
// reports one that cannot be written.
func timeStateDir(ctx context.Context, add adder, dir string) {
	const cure = "put state_dir on an SSD; if it is on one, repeat this when the disk is idle"
	ctx, cancel := context.WithTimeout(ctx, sampleLimit)
	defer cancel()
	speed, err := bounded.Await(ctx, func() (diskSpeed, error) { return measureDisk(dir) })
	if errors.Is(err, context.DeadlineExceeded) {
		add("state_dir", Note, cure, "%s needs over %v for %d MiB, and a takeover would wait much longer for it", dir, sampleLimit, sampleBytes>>20)
	}
	if err != nil {
		return
	}
	const text = "a synced write takes %v, and %d MiB take %v, so a takeover during a large write waits about %v for %s"
	wait := takeoverRequests*speed.request + max(speed.sample-speed.request, 0)*takeoverBytes/sampleBytes
	facts := []any{speed.request.Round(10 * time.Microsecond), sampleBytes >> 20, speed.sample.Round(time.Millisecond), wait.Round(10 * time.Millisecond), dir}
	if wait > slowTakeover {
		add("state_dir", Note, cure, text, facts...)
	} else {
		add("state_dir", OK, "", text, facts...)
	}
}

// diskSpeed is the time of a small synced write, and of one of sampleBytes.
type diskSpeed struct{ request, sample time.Duration }

// measureDisk writes into a file that has no name, so nothing is left of it.
func measureDisk(dir string) (speed diskSpeed, err error) {
	f, err := os.CreateTemp(dir, ".doctor-")
	if err != nil {
		return speed, err
	}
	defer f.Close()
	if err := os.Remove(f.Name()); err != nil {
		return speed, err
	}
	data := make([]byte, sampleBytes)
	rand.Read(data) // the file system may compress
	write := func(length int) error {
		_, err := f.WriteAt(data[:length], 0)
		return errors.Join(err, syscall.Fdatasync(int(f.Fd())))
	}
	if speed.request, err = timeMedian(func() error { return write(4096) }); err != nil {
		return speed, err
	}
	began := time.Now()
	err = write(sampleBytes)
	speed.sample = time.Since(began)
	return speed, err
}
