// Package witnessmove moves the hosts of a site from a lost etcd to a new, empty one while they
// run. witness/etcd/replace.go says why that is safe.
package witnessmove

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"colod/coordinator/api"
	"colod/coordinator/witness"
	"colod/coordinator/witness/etcd"
)

// This file has the steps of colod witness accept. Each witness has an identity, and a host uses
// only the witness whose identity it has stored. To "move" a host is to give it the identity of the
// new witness. The new witness is an "heir" once it was filled with the ownership records that the
// hosts know: see lineage.go. A record's generation rises with each change of that record.

// Report is what a host knows of its witness.
type Report struct {
	Witness string           `json:"arbiter"` // identity of the witness that it uses; "": none yet
	Records []witness.Record `json:"records"` // the newest ownership record of each VM
	Alone   []string         `json:"alone"`   // the VMs that run unprotected on that host
	Peers   []string         `json:"peers"`   // the other hosts that it knows
	// Endpoint is the host's first endpoint of etcd.
	Endpoint string `json:"endpoint"`
	// Learned are the VMs whose ownership record the host has read since its colod started. It is
	// for CheckMove.
	Learned []string `json:"-"`
}

// Move asks a host to use the etcd with the identity To, or else the one at Endpoint.
type Move struct {
	To       string `json:"to"`
	Force    bool   `json:"force,omitempty"` // also if the host knows a newer ownership record
	Endpoint string `json:"endpoint,omitempty"`
}

// Site reaches all hosts, including this one.
type Site interface {
	// Ask returns a host's report. If move is not nil, the host carries it out first.
	Ask(ctx context.Context, host string, move *Move) (Report, error)
}

// ErrAbsent is the error of Site.Ask for a host that cannot be reached.
var ErrAbsent = errors.New("it does not answer")

// ErrSilent is the cause if the new witness cannot be reached. It may still be starting.
var ErrSilent = errors.New("the witness cannot be reached")

const manualWay = `see "Another etcd cluster" in docs/troubleshooting.md`

// survey has the hosts' answers, by their names.
type survey struct {
	reports map[string]Report
	missing map[string]bool // the hosts that do not answer
}

// Accept makes all hosts use the witness c. It can be repeated after any failure, and run on
// several hosts at once.
func Accept(ctx context.Context, site Site, self string, c *etcd.Candidate, force bool) (api.WitnessAnswer, error) {
	answer := api.WitnessAnswer{Moved: []string{}}
	s, err := askAll(ctx, site, self)
	if err != nil {
		return answer, err
	}
	for _, name := range s.listHosts() {
		// All hosts must move to a witness without an identity. Otherwise only those must that have
		// used another witness.
		if id := s.reports[name].Witness; c.ID == "" || id != c.ID && id != "" {
			answer.Moved = append(answer.Moved, name)
		}
	}
	switch {
	case len(answer.Moved) == 0: // no host uses another witness
	case c.IsHeir(): // an earlier run has filled the witness without these hosts
		err = s.moveAll(ctx, site, answer.Moved, Move{To: c.ID, Force: force})
	case len(c.VMs) > 0:
		err = fmt.Errorf("%s used another witness, and this one is not empty: it has records of %s. Set up an empty one, or %s",
			join(answer.Moved), join(c.VMs), manualWay)
	default:
		answer.Moved = s.listHosts()
		err = s.fill(ctx, site, c, force)
	}
	answer.Identity, answer.Pairs = c.ID, append([]string{}, c.VMs...)
	answer.Missing = slices.AppendSeq([]string{}, maps.Keys(s.missing))
	slices.Sort(answer.Missing)
	return answer, err
}

// Relocate gives the witness's new address to the hosts that answer. It changes no identity, so it
// is safe in any order. former is this host's previous address of the witness, if any host may have
// left that address.
func Relocate(ctx context.Context, site Site, self, endpoint string) (former string, err error) {
	s, err := askAll(ctx, site, self)
	if err != nil {
		return "", err
	}
	if former = s.reports[self].Endpoint; former == endpoint {
		former = ""
	}
	return former, s.moveAll(ctx, site, s.listHosts(), Move{Endpoint: endpoint})
}

// askAll asks this host, and every host that an answer names.
func askAll(ctx context.Context, site Site, self string) (*survey, error) {
	s := &survey{reports: map[string]Report{}, missing: map[string]bool{}}
	for queue := []string{self}; len(queue) > 0; queue = queue[1:] {
		name := queue[0]
		if _, asked := s.reports[name]; asked || name == "" || s.missing[name] {
			continue
		}
		r, err := site.Ask(ctx, name, nil)
		switch {
		case errors.Is(err, ErrAbsent):
			s.missing[name] = true
			continue
		case err != nil:
			return nil, fmt.Errorf("ask host %s: %w", name, err)
		}
		s.reports[name] = r
		queue = append(queue, r.Peers...)
		for _, record := range r.Records {
			if !record.Ended { // a VM that ended long ago may name a host that is gone
				queue = append(queue, record.Primary, record.Secondary)
			}
		}
	}
	return s, nil
}

func (s *survey) listHosts() []string { return slices.Sorted(maps.Keys(s.reports)) }

// fill moves all hosts to the empty cluster c, and writes their ownership records into it.
func (s *survey) fill(ctx context.Context, site Site, c *etcd.Candidate, force bool) error {
	if err := s.checkMissing(force); err != nil {
		return err
	}
	last, err := s.findLastWitness()
	if err != nil {
		return err
	}
	if _, err := s.mergeRecords(force); err != nil { // a check, while nothing has changed yet
		return err
	}
	// Reserve notes the identity that c is to get. If an earlier run has noted one, that one stays.
	if err := c.Reserve(ctx, MakeHeir(last)); err != nil {
		return err
	}
	if err := s.moveAll(ctx, site, s.listHosts(), Move{To: c.Reserved, Force: force}); err != nil {
		return err
	}
	// Only these reports count: the old witness may have answered after the first ones.
	records, err := s.mergeRecords(force)
	if err != nil {
		return err
	}
	return c.Fill(ctx, records)
}

// checkMissing returns an error if a host is absent and force is not set. A host that force skips
// keeps the old identity, so it gets no record and starts nothing when it returns.
func (s *survey) checkMissing(force bool) error {
	if force || len(s.missing) == 0 {
		return nil
	}
	return fmt.Errorf("host %[1]s does not answer, and may have taken over a VM. Start colod on host %[1]s, then run: colod witness accept. "+
		"If host %[1]s is off or lost: colod witness accept --force", slices.Min(slices.Collect(maps.Keys(s.missing))))
}

// findLastWitness returns the identity of the youngest witness among the hosts that know records,
// or "".
func (s *survey) findLastWitness() (last string, err error) {
	var user string
	for _, name := range s.listHosts() {
		switch r := s.reports[name]; {
		case len(r.Records) == 0:
		case last != "" && !IsSameLineage(last, r.Witness):
			return "", fmt.Errorf("hosts %s and %s have used different witnesses, so their records cannot be compared: %s", user, name, manualWay)
		case last == "" || RankInLineage(r.Witness) > RankInLineage(last):
			last, user = r.Witness, name
		}
	}
	return last, nil
}

func (s *survey) moveAll(ctx context.Context, site Site, hosts []string, move Move) (err error) {
	for _, name := range hosts {
		if s.reports[name], err = site.Ask(ctx, name, &move); err != nil {
			return fmt.Errorf("move host %s to the new witness: %w", name, err)
		}
	}
	return nil
}

// mergeRecords returns the newest ownership record of each VM. Hosts can contradict each other only
// after something was forced, or after the restore of a backup.
func (s *survey) mergeRecords(force bool) ([]witness.Record, error) {
	newest := map[string]witness.Record{}
	for _, name := range s.listHosts() {
		report := s.reports[name]
		for _, r := range report.Records {
			known := newest[r.VM]
			// Of two records with one generation, that of a host which runs the VM unprotected
			// wins.
			if r.Generation > known.Generation || r.Generation == known.Generation && slices.Contains(report.Alone, r.VM) {
				newest[r.VM] = r
			}
		}
	}
	for _, name := range s.listHosts() {
		report := s.reports[name]
		for _, r := range report.Records {
			chosen := newest[r.VM]
			// Two hosts know different records under one generation.
			differs := r.Generation == chosen.Generation && r.String() != chosen.String()
			// This host runs the VM unprotected by an older record. The chosen record would end
			// that copy, because it says that the VM is shut down, or does not name this host.
			wouldEnd := r.Generation < chosen.Generation && slices.Contains(report.Alone, r.VM) && (chosen.Ended || chosen.Primary != name && chosen.Secondary != name)
			if (differs || wouldEnd) && !force {
				return nil, fmt.Errorf("the hosts disagree about %s: host %s knows %q, and another host %q. Compare colod status on them. "+
					"To use the second record, and end a VM that it does not name: colod witness accept --force", r.VM, name, r, chosen)
			}
		}
	}
	return slices.Collect(maps.Values(newest)), nil
}

// CheckMove returns why the host with report r must not carry out a move. c is the etcd that the
// host finds at its own endpoints.
func CheckMove(r Report, c *etcd.Candidate, move Move) error {
	switch {
	case c.Reserved != move.To:
		return errors.New("it reaches another etcd: compare the arbiter section of colod.yaml on all hosts")
	case r.Witness == move.To, len(r.Records) == 0:
		// The host has moved already, or knows no record that the move could lose.
		return nil
	case !IsSameLineage(r.Witness, move.To) || RankInLineage(move.To) <= RankInLineage(r.Witness):
		return errors.New("this etcd is not a successor of the one that it has used. A witness that was replaced must stay off; otherwise " + manualWay)
	case !c.IsHeir():
		// The new witness is not filled yet, so it will get this host's records too.
		return nil
	}
	for _, record := range r.Records {
		// The witness was filled without this host. That matters only for a VM of which the witness
		// has a record, and inherited an older one than this host knows.
		if record.Generation <= c.Inherited[record.VM] || !slices.Contains(c.VMs, record.VM) {
			continue
		}
		newer := fmt.Sprintf("it knows a newer state of %s (%s) than the hosts that accepted the witness without it. "+
			"If its disks hold data that the VM lacks now, they are kept until you run colod disk choose. To join", record.VM, record)
		// A VM's pair machine gives up only a record from before its start. It would write any
		// other record over that of the new witness, even after its VM was shut down, and so end
		// the VM on the other hosts.
		if slices.Contains(r.Learned, record.VM) {
			return errors.New(newer + ", run on that host: systemctl restart colod, then colod witness accept --force")
		}
		if !move.Force {
			return errors.New(newer + ": colod witness accept --force")
		}
	}
	return nil
}

func join(names []string) string { return strings.Join(names, ", ") }
