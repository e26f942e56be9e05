// Package witness moves the nodes of a site from a lost etcd to a new, empty one while they run.
// docs/dev/arbitration.md says why that is safe.
package witness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"colod/coordinator/api"
	"colod/coordinator/arbiter"
	"colod/coordinator/arbiter/etcd"
)

// Report is what a node knows of its arbiter.
type Report struct {
	Arbiter  string           `json:"arbiter"`  // identity of the one that it uses; "" = none yet
	Records  []arbiter.Record `json:"records"`  // the newest one of each pair
	Alone    []string         `json:"alone"`    // pairs whose guest runs there unprotected
	Peers    []string         `json:"peers"`    // the other nodes that it knows
	Endpoint string           `json:"endpoint"` // its first one; "" if it does not know Move.Endpoint
	Learned  []string         `json:"-"`        // pairs whose record it has read in this run of colod; for CheckMove
}

// Move asks a node to use the etcd with an identity, or else the one at an endpoint.
type Move struct {
	To       string `json:"to"`
	Force    bool   `json:"force,omitempty"`
	Endpoint string `json:"endpoint,omitempty"`
}

// Site reaches the nodes, also this one.
type Site interface {
	// Ask returns a node's report. With a move, the node carries that out first.
	Ask(ctx context.Context, node string, move *Move) (Report, error)
}

// Errors of Site.Ask.
var (
	ErrAbsent = errors.New("it does not answer")
	ErrTooOld = errors.New("its colod cannot change the witness while it runs")
)

// ErrSilent is the cause if the new witness cannot be reached. It may still be starting.
var ErrSilent = errors.New("the witness cannot be reached")

const manualWay = `see "Another etcd cluster" in docs/reference/failures.md`

// survey is what the nodes have said, by their names.
type survey struct {
	reports map[string]Report
	missing map[string]error // ErrAbsent or ErrTooOld
}

// Accept makes all nodes use c. It can be repeated after any failure, and run on several nodes at once.
func Accept(ctx context.Context, site Site, self string, c *etcd.Candidate, force bool) (api.WitnessAnswer, error) {
	answer := api.WitnessAnswer{Moved: []string{}}
	s, err := askAll(ctx, site, self)
	if err != nil {
		return answer, err
	}
	for _, name := range s.listNodes() {
		if id := s.reports[name].Arbiter; c.ID == "" || id != c.ID && id != "" {
			answer.Moved = append(answer.Moved, name)
		}
	}
	switch {
	case len(answer.Moved) == 0:
	case c.IsHeir():
		err = s.moveAll(ctx, site, answer.Moved, Move{To: c.ID, Force: force})
	case len(c.Pairs) > 0:
		err = fmt.Errorf("%s used another witness, and this one is not empty: it has records of %s. Set up an empty one, or %s",
			join(answer.Moved), join(c.Pairs), manualWay)
	default:
		answer.Moved = s.listNodes()
		err = s.fill(ctx, site, c, force)
	}
	answer.Identity, answer.Pairs = c.ID, append([]string{}, c.Pairs...)
	answer.Missing = slices.AppendSeq([]string{}, maps.Keys(s.missing))
	slices.Sort(answer.Missing)
	return answer, err
}

// Relocate gives the nodes that answer the witness's new address. It changes no identity, so it is safe in any order.
// former is this node's address before, if any node may have left it.
func Relocate(ctx context.Context, site Site, self, endpoint string) (former string, err error) {
	s, err := askAll(ctx, site, self)
	if err != nil {
		return "", err
	}
	for _, name := range s.listNodes() {
		if s.reports[name].Endpoint == "" {
			return "", fmt.Errorf("host %s: %w. Upgrade colod there first", name, ErrTooOld)
		}
	}
	if former = s.reports[self].Endpoint; former == endpoint {
		former = ""
	}
	return former, s.moveAll(ctx, site, s.listNodes(), Move{Endpoint: endpoint})
}

// askAll asks this node, and every node that an answer names.
func askAll(ctx context.Context, site Site, self string) (*survey, error) {
	s := &survey{reports: map[string]Report{}, missing: map[string]error{}}
	for queue := []string{self}; len(queue) > 0; queue = queue[1:] {
		name := queue[0]
		if _, asked := s.reports[name]; asked || name == "" || s.missing[name] != nil {
			continue
		}
		r, err := site.Ask(ctx, name, nil)
		switch {
		case errors.Is(err, ErrAbsent), errors.Is(err, ErrTooOld):
			s.missing[name] = err
			continue
		case err != nil:
			return nil, fmt.Errorf("ask host %s: %w", name, err)
		}
		s.reports[name] = r
		queue = append(queue, r.Peers...)
		for _, record := range r.Records {
			if !record.Ended { // a guest that ended long ago may name a host that is gone
				queue = append(queue, record.Speaker, record.Standby)
			}
		}
	}
	return s, nil
}

func (s *survey) listNodes() []string { return slices.Sorted(maps.Keys(s.reports)) }

// fill moves all nodes to the empty cluster c, and gives it their records.
func (s *survey) fill(ctx context.Context, site Site, c *etcd.Candidate, force bool) error {
	if err := s.checkMissing(force); err != nil {
		return err
	}
	last, err := s.findLastArbiter()
	if err != nil {
		return err
	}
	if _, err := s.mergeRecords(force); err != nil { // while nothing has changed yet
		return err
	}
	if err := c.Reserve(ctx, MakeHeir(last)); err != nil {
		return err
	}
	if err := s.moveAll(ctx, site, s.listNodes(), Move{To: c.Reserved, Force: force}); err != nil {
		return err
	}
	// Only these reports count: the old witness may have answered after the first ones.
	records, err := s.mergeRecords(force)
	if err != nil {
		return err
	}
	return c.Fill(ctx, records)
}

func (s *survey) checkMissing(force bool) error {
	for _, name := range slices.Sorted(maps.Keys(s.missing)) {
		switch err := s.missing[name]; {
		case errors.Is(err, ErrTooOld):
			return fmt.Errorf("host %s: %w. Upgrade colod there, or %s", name, err, manualWay)
		case !force:
			return fmt.Errorf("host %[1]s does not answer, and may have taken over a VM. Start colod on host %[1]s, then run: colod witness accept. "+
				"If host %[1]s is off or lost: colod witness accept --force", name)
		}
	}
	return nil
}

// findLastArbiter returns the youngest arbiter of the nodes that know records, or "".
func (s *survey) findLastArbiter() (last string, err error) {
	var user string
	for _, name := range s.listNodes() {
		switch r := s.reports[name]; {
		case len(r.Records) == 0:
		case last != "" && !IsSameLineage(last, r.Arbiter):
			return "", fmt.Errorf("hosts %s and %s have used different witnesses, so their records cannot be compared: %s", user, name, manualWay)
		case last == "" || RankInLineage(r.Arbiter) > RankInLineage(last):
			last, user = r.Arbiter, name
		}
	}
	return last, nil
}

func (s *survey) moveAll(ctx context.Context, site Site, nodes []string, move Move) (err error) {
	for _, name := range nodes {
		if s.reports[name], err = site.Ask(ctx, name, &move); err != nil {
			return fmt.Errorf("move host %s to the new witness: %w", name, err)
		}
	}
	return nil
}

// mergeRecords returns the newest record of each pair. Nodes can contradict each other only after
// something was forced, or after the restore of a backup.
func (s *survey) mergeRecords(force bool) ([]arbiter.Record, error) {
	newest := map[string]arbiter.Record{}
	for _, name := range s.listNodes() {
		report := s.reports[name]
		for _, r := range report.Records {
			known := newest[r.Pair]
			if r.Generation > known.Generation || r.Generation == known.Generation && slices.Contains(report.Alone, r.Pair) {
				newest[r.Pair] = r
			}
		}
	}
	for _, name := range s.listNodes() {
		report := s.reports[name]
		for _, r := range report.Records {
			n := newest[r.Pair]
			differs := r.Generation == n.Generation && r.String() != n.String()
			wouldEnd := r.Generation < n.Generation && slices.Contains(report.Alone, r.Pair) && (n.Ended || n.Speaker != name && n.Standby != name)
			if (differs || wouldEnd) && !force {
				return nil, fmt.Errorf("the hosts disagree about %s: host %s knows %q, and another host %q. Compare colod status on them. "+
					"To use the second record, and end a VM that it does not name: colod witness accept --force", r.Pair, name, r, n)
			}
		}
	}
	return slices.Collect(maps.Values(newest)), nil
}

// CheckMove returns why the node with that report must not carry out a move. c is what it finds at
// its own endpoints.
func CheckMove(r Report, c *etcd.Candidate, move Move) error {
	switch {
	case c.Reserved != move.To:
		return errors.New("it reaches another etcd: compare the arbiter section of colod.yaml on all hosts")
	case r.Arbiter == move.To, len(r.Records) == 0:
		return nil
	case !IsSameLineage(r.Arbiter, move.To) || RankInLineage(move.To) <= RankInLineage(r.Arbiter):
		return errors.New("this etcd is not a successor of the one that it has used. A witness that was replaced must stay off; otherwise " + manualWay)
	case !c.IsHeir():
		return nil
	}
	for _, record := range r.Records {
		if record.Generation <= c.Inherited[record.Pair] || !slices.Contains(c.Pairs, record.Pair) {
			continue
		}
		newer := fmt.Sprintf("it knows a newer state of %s (%s) than the hosts that accepted the witness without it. "+
			"If its disks hold data that the VM lacks now, they are kept until you run colod disk choose. To join", record.Pair, record)
		// A pair gives up only a record from before its start. It would write any other one over
		// that of the new witness, also after its VM was shut down, and so end the other hosts' VM.
		if slices.Contains(r.Learned, record.Pair) {
			return errors.New(newer + ", run on that host: systemctl restart colod, then colod witness accept --force")
		}
		if !move.Force {
			return errors.New(newer + ": colod witness accept --force")
		}
	}
	return nil
}

func join(names []string) string { return strings.Join(names, ", ") }
