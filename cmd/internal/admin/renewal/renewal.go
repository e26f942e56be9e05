// Package renewal renews the certificates of the hosts and of the witness, and replaces their
// authorities (replace.go).
//
// Each host holds the authorities, and signs only its own certificates and the one that the witness
// proves in a handshake. Nothing that is read from etcd is ever signed. So whoever can write there
// can only make a host renew early, or make the site replace its authorities.
package renewal

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/certs"
)

// Margin is how long before its end a certificate is renewed automatically. A witness may be off
// for that long, and still catch up.
const Margin = 180 * 24 * time.Hour

// State is what has become of a certificate.
type State string

// The states.
const (
	Renewed State = "renewed"
	Kept    State = "kept"    // not due, or a new one would not last longer
	Foreign State = "foreign" // of an authority that the host does not hold
	Pending State = "pending" // its host has not answered, and renews it later
	Waiting State = "waiting" // the authorities are being replaced, and another machine is next
	Failed  State = "failed"
)

// Result is the outcome for one certificate, or for a machine that has not answered.
type Result struct {
	Machine     string    `json:"machine"`
	Certificate string    `json:"certificate,omitempty"` // node, etcd, witness or authority
	State       State     `json:"state"`
	NotAfter    time.Time `json:"not_after,omitzero"`
	Reason      string    `json:"reason,omitempty"`
}

// Complete reports whether nothing is left to do.
func Complete(results []Result) bool {
	return !slices.ContainsFunc(results, func(r Result) bool { return r.State == Pending || r.State == Failed })
}

func (r Result) fail(err error) Result {
	r.State, r.Reason = Failed, err.Error()
	return r
}

// Host is the host on which the renewal runs.
type Host struct {
	Config *config.Config
	CADir  string        // directory of the authorities; "" for a user who may not read it
	Wait   time.Duration // for the other machines
	// FetchCluster asks the host's daemon. Only a replacement of the authorities needs it.
	FetchCluster func(context.Context) (*api.Cluster, error)
	// OnReplacing, if set, is called when the hosts have been asked to replace the authorities.
	OnReplacing func()
}

// RenewAll renews the certificates of all hosts and of the witness now.
func (h *Host) RenewAll(ctx context.Context) ([]Result, error) {
	if isManaged(h.Config) {
		return nil, errors.New("the playbooks manage this host's certificates, and would put the old ones back: run rotate-certificates.yml")
	}
	if _, err := h.findAuthority(h.listOwn()[0].Paths); err != nil {
		return nil, fmt.Errorf("nothing was renewed: %w", err)
	}
	authorities := h.backdateAuthorities()
	own := h.renewOwn(true) // first, because etcd refuses an expired certificate
	results := slices.Concat(authorities, own)
	if h.Config.Arbiter.Etcd == nil {
		return append(results, Result{Machine: otherHosts, State: Pending, Reason: "without etcd they cannot be asked: run colod cert renew on each"}), nil
	}
	s, err := h.connect(ctx)
	if err != nil {
		return append(results, Result{Machine: "witness", Certificate: "witness"}.fail(err),
			Result{Machine: otherHosts, State: Pending, Reason: "they are asked through the witness: run colod cert renew on each, or here when the witness is back"}), nil
	}
	defer s.Close()
	asked, err := s.askOthers(ctx, own)
	if err != nil {
		results = append(results, Result{Machine: otherHosts}.fail(err))
	}
	witnesses := s.renewWitnesses(ctx, true)
	return slices.Concat(results, s.awaitAnswers(ctx, asked), witnesses), nil
}

const otherHosts = "other hosts"

// RenewDue renews this host's and the witness's certificates if they expire within [Margin], and
// this host's at once if another host has asked for that. It also takes this host's steps in a
// replacement of the authorities. It returns only what it has renewed, or has failed to.
func (h *Host) RenewDue(ctx context.Context) []Result {
	if isManaged(h.Config) {
		return nil
	}
	results := h.renewOwn(false)
	// The daemon reports an etcd that cannot be reached.
	if s, err := h.connect(ctx); err == nil {
		defer s.Close()
		if s.isAsked(ctx) {
			results = h.renewOwn(true)
			if err := s.answer(ctx, results); err != nil {
				results = append(results, Result{Machine: h.Config.Node}.fail(err))
			}
		}
		results = append(results, s.renewWitnesses(ctx, false)...)
		results = append(results, s.replaceDue(ctx)...)
	}
	return slices.DeleteFunc(results, func(r Result) bool { return r.State == Kept || r.State == Foreign })
}

// identity is one of a host's certificates.
type identity struct {
	name string
	certs.Paths
}

func (h *Host) listOwn() []identity {
	t, e := h.Config.TLS, h.Config.Arbiter.Etcd
	own := []identity{{"node", certs.Paths{CA: t.CA, Cert: t.Cert, Key: t.Key}}}
	if e != nil && e.Cert != t.Cert {
		own = append(own, identity{"etcd", certs.Paths{CA: e.CA, Cert: e.Cert, Key: e.Key}})
	}
	return own
}

// backdateAuthorities repairs the authorities that a fast clock has made, in this host's files. The
// timer does not, because it also runs while a host's clock is still wrong after its start.
func (h *Host) backdateAuthorities() (results []Result) {
	for _, id := range h.listOwn() {
		a, err := h.findAuthority(id.Paths)
		if err != nil {
			continue // renewOwn reports it
		}
		r := Result{Machine: h.Config.Node, Certificate: "authority", State: Renewed, NotAfter: a.Cert.NotAfter}
		switch changed, err := a.Backdate(append(h.listAuthorityFiles(), id.CA)...); {
		case err != nil:
			results = append(results, r.fail(err))
		case changed:
			r.Reason = "an authority was not valid yet. The other machines have their own copies: run colod cert renew on each host, " +
				"and colod setup --witness if the witness still refuses them"
			results = append(results, r)
		}
	}
	return results
}

// listAuthorityFiles returns where the host may hold authorities. Each has its key beside it.
func (h *Host) listAuthorityFiles() (paths []string) {
	for _, name := range []string{hostsFolder, etcdFolder, "."} { // "." is for a single authority, as in the lab
		paths = append(paths, filepath.Join(h.CADir, name, "ca.pem"))
	}
	return paths
}

func (h *Host) renewOwn(now bool) (results []Result) {
	unlock, err := h.lockFiles()
	if err != nil {
		return []Result{Result{Machine: h.Config.Node}.fail(err)}
	}
	defer unlock()
	for _, id := range h.listOwn() {
		r := Result{Machine: h.Config.Node, Certificate: id.name}
		if old, err := id.ReadLeaf(); err != nil {
			r = r.fail(err)
		} else {
			r = h.renew(r, old, now, id.Extend)
		}
		results = append(results, r)
	}
	return results
}

// renew completes r. It passes the successor of old to install, if now is set or old is due.
func (h *Host) renew(r Result, old *x509.Certificate, now bool, install func(*x509.Certificate) error) Result {
	r.State, r.NotAfter = Kept, old.NotAfter
	a, err := h.findSigner(old)
	if err != nil {
		r.State, r.Reason = Foreign, err.Error()
		return r
	}
	if !now && time.Until(old.NotAfter) > Margin {
		return r
	}
	next, err := a.Renew(old)
	if err != nil {
		return r.fail(err)
	}
	if certs.IsLonger(next, old) {
		if err := install(next); err != nil && !errors.Is(err, certs.ErrNotLater) { // the timer may have been faster
			return r.fail(err)
		}
		r.State, r.NotAfter = Renewed, next.NotAfter
	}
	if r.NotAfter.Before(a.Cert.NotAfter) {
		return r
	}
	r.Reason = fmt.Sprintf("no certificate outlasts its authority, which is valid until %s: colod cert replace makes a new one", a.Cert.NotAfter.Format(time.DateOnly))
	if time.Until(a.Cert.NotAfter) < Margin {
		r.State = Failed
	}
	return r
}

// findAuthority returns the authority that has signed the certificate in files.
func (h *Host) findAuthority(files certs.Paths) (*certs.Authority, error) {
	leaf, err := files.ReadLeaf()
	if err != nil {
		return nil, err
	}
	return h.findSigner(leaf)
}

// findSigner returns the authority that has signed c, if this host holds it.
func (h *Host) findSigner(c *x509.Certificate) (*certs.Authority, error) {
	for _, path := range h.listAuthorityFiles() {
		if a, err := certs.LoadAuthority(path, filepath.Join(filepath.Dir(path), "ca.key")); err == nil && a.Signed(c) {
			return a, nil
		}
	}
	fix := "renew the certificate where it was issued"
	if isOfSetup(c) {
		fix = "run colod setup --share on the host that has it, or name a copy with --ca-dir"
	}
	return nil, fmt.Errorf("host %s has no usable key of the authority %q in %s: %s", h.Config.Node, c.Issuer.CommonName, h.CADir, fix)
}
