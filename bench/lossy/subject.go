package lossy

import (
	"time"

	"colod/bench/rig"
	"colod/deploy/lab"
	"colod/deploy/lab/line"
	"colod/deploy/lab/transfer"
	"colod/internal/util/bounded"
)

// This file takes single measurements over the line, which is the emulated link between the client
// and the VM. plainLine has a rate and a delay, but loses nothing (cases.go).

// subject is the lab of one system: this colod, an earlier release, or native, which is
// unprotected.
type subject struct {
	*lab.Lab
	system string
}

func (s subject) setLine(t *rig.TB, text string, seed uint64) {
	settings, err := line.Parse(text)
	t.Must(err)
	settings.Seed = seed
	t.Must(s.Line().Set(t.Context(), settings))
}

// watchCheckpoints returns a function that counts the checkpoints since this call. It fails if
// the VM was unprotected in between.
func (s subject) watchCheckpoints(t *rig.TB) (count func() float64) {
	before, err := s.Status(t.Context())
	t.Must(err)
	return func() float64 {
		now, err := s.Status(t.Context())
		t.Must(err)
		if !now.Protected() || now.Generation != before.Generation {
			t.Fatalf("the VM of %s has lost its protection: %s", s.system, now.Reason)
		}
		return float64(now.Checkpoints.Count - before.Checkpoints.Count)
	}
}

// sampleStream measures a new connection for some time. The line loses nothing during the
// handshake, because a lost SYN takes a second.
func (s subject) sampleStream(t *rig.TB, spec transfer.Spec, settings string, seed uint64, each time.Duration) values {
	ctx := t.Context()
	s.setLine(t, plainLine, 0)
	tr, err := transfer.Start(ctx, s.Lab, spec)
	t.Must(err)
	defer tr.Close()
	t.Must(tr.AwaitBytes(ctx, 16<<10))
	s.setLine(t, settings, seed)
	countCheckpoints := s.watchCheckpoints(t)
	read := func() (bytes int64, expired int) {
		bytes, err := tr.CountBytes()
		t.Must(err)
		expired, err = transfer.CountTimeouts(s.Lab)
		t.Must(err)
		return bytes, expired
	}
	began := time.Now()
	bytesBefore, expiredBefore := read()
	t.Must(bounded.Sleep(ctx, each))
	bytes, expired := read()
	v := values{Rate: float64(bytes-bytesBefore) * 8e-6 / time.Since(began).Seconds()}
	if spec.Kind != transfer.Download {
		v[timeouts] = float64(expired - expiredBefore)
	}
	if s.system != native {
		v[checkpoints] = countCheckpoints()
	}
	s.setLine(t, plainLine, 0)
	t.Must(tr.Finish())
	return v
}

func (s subject) sampleForwarder(t *rig.TB, askers, queries int) values {
	s.setLine(t, plainLine, 0)
	_, err := transfer.AskForwarder(t.Context(), s.Lab, 1, 3) // to warm up
	t.Must(err)
	countCheckpoints, began := s.watchCheckpoints(t), time.Now()
	unanswered, err := transfer.AskForwarder(t.Context(), s.Lab, askers, queries)
	t.Must(err)
	hundreds := float64(askers*queries) / 100
	// A lost query counts in the time per query with the resolver's timeout of 5 s.
	v := values{QueryTime: time.Since(began).Seconds() * 1000 / float64(queries), Unanswered: float64(unanswered) / hundreds}
	if s.system != native {
		v[QueryCheckpoints] = countCheckpoints() / hundreds
	}
	return v
}
