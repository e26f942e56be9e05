package renewal

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/cmd/internal/admin/setup"
	"colod/coordinator/api"
	"colod/internal/certs"
	"colod/internal/util/atomicfile"
	"colod/internal/util/bounded"
)

// This file replaces the certificate authorities of a running site. No host leads. A command writes
// a request into etcd, each daemon then starts colod-cert-renew.service, and that runs advance:
//
//  1. Each host of the site reports a public key. When all have, one of them writes a plan: new
//     authorities, encrypted for these keys.
//  2. The hosts and the witness trust the new authorities too.
//  3. The hosts get new keys, and certificates of the new authorities.
//  4. The witness gets its certificate, and stops trusting the former authority. Then the hosts do.
//
// At every moment each machine trusts the certificates of all others. So the replacement can wait
// at any point for a machine that is off, and a new plan can begin at any point. That happens when
// the site's hosts change, or when there is a new request.
//
// Nothing happens while a removed host may still run a primary: see certs.LostHostKey.
//
// A removed host still has the former keys while this runs. It gets no copy of the plan, because
// the daemons no longer list it. One that forges another host's report is a compromised host.
//
// plan.go defines the reports, the plan and the steps. The type site is this host's connection to
// etcd, and a member is one server of etcd (etcd.go).

// Replacement is the outcome of a replacement of the authorities.
type Replacement struct {
	Hosts bool `json:"hosts"` // the hosts' authority was replaced
	Etcd  bool `json:"etcd"`  // etcd's authority was replaced
	// Pending says that the hosts continue by themselves.
	Pending bool `json:"pending"`
	// LostHost is a removed host that must be switched off before colod cert replace continues.
	LostHost string `json:"lost_host,omitempty"`
	// Reason is why an authority was not replaced, or what the hosts wait for.
	Reason string `json:"reason,omitempty"`
}

// refusal is why the hosts cannot replace their authority. It ends a request.
type refusal string

func (r refusal) Error() string { return string(r) }

// Replace asks the hosts to replace the authorities, and waits for as long as they make progress.
// It joins a replacement that is under way, unless again is set because a host has left since.
// off are the lost hosts that a person has switched off.
func (h *Host) Replace(ctx context.Context, again bool, off ...string) Replacement {
	if err := h.checkReplaceable(); err != nil {
		return Replacement{Reason: err.Error()}
	}
	if cluster, err := h.FetchCluster(ctx); err == nil { // otherwise the replacement waits for the daemon
		if err := checkOneGroup(cluster); err != nil {
			return Replacement{Reason: err.Error()}
		}
	}
	s, err := h.connect(ctx)
	if h.isSuperseded(err) {
		return Replacement{Reason: "the site has removed host " + h.Config.Node + ", and has new authorities already"}
	}
	if err == nil {
		defer s.Close()
		err = s.forgetLostHosts(ctx, off)
	}
	if err == nil {
		err = s.requestReplacement(ctx, again)
	}
	if err != nil {
		return Replacement{Reason: err.Error() + ". When the witness answers, run colod cert replace"}
	}
	if h.OnReplacing != nil {
		h.OnReplacing()
	}
	return h.followReplacement(ctx)
}

// ConfirmReplaced ends the daemons' warning of a replacement that has left an old authority. It is
// a person's word that the old keys were withdrawn by other means.
func (h *Host) ConfirmReplaced(ctx context.Context) error {
	s, err := h.connect(ctx)
	if err != nil {
		return err
	}
	defer s.Close()
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	key := certs.ReplacementKey(s.prefix)
	res, err := s.Txn(ctx).If(clientv3.Compare(clientv3.Value(key), "=", certs.RenewalAsked)).Else(clientv3.OpPut(key, `{"hosts":true,"etcd":true}`)).Commit()
	if err == nil && res.Succeeded {
		err = errors.New("the replacement of the authorities has not ended: colod status shows what it waits for")
	}
	return err
}

// checkReplaceable returns a refusal if the hosts cannot replace their authority.
func (h *Host) checkReplaceable() error {
	switch e := h.Config.Arbiter.Etcd; {
	case isManaged(h.Config):
		return refusal("the playbooks manage the certificates: run rotate-authority.yml")
	case e == nil:
		return refusal("the hosts can replace the authorities only through etcd: replace them where they were made")
	case certs.Shared(h.Config.TLS.CA, e.CA):
		return refusal("the hosts and etcd have one authority: replace it where it was made")
	case h.CADir == "":
		return nil
	}
	unlock, err := h.lockFiles()
	if err != nil {
		return err
	}
	defer unlock()
	_, err = h.openAuthority(hostsFolder)
	return err
}

// checkOneGroup returns a refusal if the registry lists a host that may be of another group. The
// groups would overwrite each other's plans, and a replacement without that host might cut it off.
func checkOneGroup(cluster *api.Cluster) error {
	for _, n := range cluster.Nodes {
		if len(cluster.SiteHosts) > 0 && !slices.Contains(cluster.SiteHosts, n.Name) {
			return refusal(fmt.Sprintf("the witness lists host %s, which has not connected to this host. If it is of this site, start it or remove it, and then run colod cert replace. "+
				"If another group of hosts shares the prefix in etcd, replace the authorities by hand", n.Name))
		}
	}
	return nil
}

func (s *site) requestReplacement(ctx context.Context, again bool) error {
	if b, err := s.readBoard(ctx); err != nil || b.request != 0 && !again {
		return err
	}
	return s.put(ctx, certs.ReplacementKey(s.prefix), certs.RenewalAsked)
}

// forgetLostHosts lets the replacement continue. It repeats the request, which wakes the hosts.
func (s *site) forgetLostHosts(ctx context.Context, off []string) error {
	if b, err := s.readBoard(ctx); err != nil || b.lostHost == "" || len(off) == 0 {
		return err
	}
	ops := []clientv3.Op{clientv3.OpPut(certs.ReplacementKey(s.prefix), certs.RenewalAsked)}
	for _, host := range off {
		ops = append(ops, clientv3.OpDelete(certs.LostHostKey(s.prefix, host)))
	}
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := s.Txn(ctx).Then(ops...).Commit()
	return err
}

// replaceDue is the timer's part. It asks for a replacement if an authority expires within
// [Margin], and takes part in one that is under way.
func (s *site) replaceDue(ctx context.Context) []Result {
	b, err := s.readBoard(ctx)
	if err != nil {
		return nil // the daemon reports an etcd that does not answer
	}
	if b.request == 0 {
		// A witness that was replaced in the middle has lost the request.
		_, err := os.Stat(s.planKeyFile())
		isLost := err == nil && b.outcome == nil
		if !isLost && !s.isAuthorityDue(ctx) {
			_ = os.Remove(s.planKeyFile()) // there is usually none
			return nil
		}
		if err := s.requestReplacement(ctx, false); err != nil {
			return []Result{Result{Machine: s.Config.Node, Certificate: "authority"}.fail(err)}
		}
	}
	outcome := s.followReplacement(ctx)
	r := Result{Machine: s.Config.Node, Certificate: "authority", State: Failed, Reason: outcome.Reason}
	switch {
	case outcome.Hosts && outcome.Etcd:
		r.State = Renewed
	case outcome.Pending, outcome.LostHost != "":
		r.State = Waiting
	}
	return []Result{r}
}

func (s *site) isAuthorityDue(ctx context.Context) bool {
	isDue := func(folder string) bool {
		a, err := s.openAuthority(folder)
		return err == nil && time.Until(a.Cert.NotAfter) < Margin
	}
	if isDue(hostsFolder) {
		return s.checkReplaceable() == nil
	}
	if !isDue(etcdFolder) {
		return false
	}
	why, err := s.explainEtcdKept(ctx)
	return err == nil && why == "" && s.checkReplaceable() == nil
}

// followReplacement takes this host's steps until the replacement ends, until it needs a host that
// cannot answer, or until nothing has happened for h.Wait.
func (h *Host) followReplacement(ctx context.Context) Replacement {
	var seen int64
	for deadline := time.Now().Add(h.Wait); ; {
		b, err := h.advance(ctx)
		if b != nil && b.outcome != nil {
			if h.CADir != "" {
				_ = os.Remove(h.planKeyFile()) // another process of this host may have done that
				_ = os.Remove(h.unknownHostFile())
			}
			return *b.outcome
		}
		if b != nil && b.lostHost != "" {
			return Replacement{LostHost: b.lostHost, Reason: certs.ExplainLostHost(b.lostHost)}
		}
		if b != nil && b.revision != seen {
			seen, deadline = b.revision, time.Now().Add(h.Wait)
		}
		if err == nil {
			err = errors.New("the hosts are at work")
		}
		isStuck := errors.As(err, new(absence)) || errors.Is(err, api.ErrLostContact) || time.Now().After(deadline)
		if isStuck || bounded.Sleep(ctx, pollEvery) != nil {
			return Replacement{Pending: true, Reason: err.Error()}
		}
	}
}

// absence is a reason to wait that will not end within seconds.
type absence string

func (a absence) Error() string { return string(a) }

// board is what etcd has of the replacement.
type board struct {
	request  int64        // revision of the open request; 0 if there is none
	outcome  *Replacement // of the last request, if that has ended
	revision int64        // of the newest change
	lostHost string       // a host that has a certs.LostHostKey, or ""

	plan         []byte // signed
	planRevision int64
	reports      map[string]report // by host; only those with a trusted signature
}

func (s *site) planKey() string { return certs.ReplacementPrefix(s.prefix) + "plan" }

func (s *site) reportKey(host string) string {
	return certs.ReplacementPrefix(s.prefix) + "hosts/" + host
}

func (s *site) readBoard(ctx context.Context) (*board, error) {
	res, err := s.get(ctx, certs.ReplacementPrefix(s.prefix), clientv3.WithPrefix(), clientv3.WithLimit(maxHosts))
	if err != nil {
		return nil, err
	}
	b := &board{reports: map[string]report{}}
	for _, kv := range res.Kvs {
		b.revision = max(b.revision, kv.ModRevision)
		var r report
		switch key := string(kv.Key); {
		case key == s.planKey():
			b.plan, b.planRevision = kv.Value, kv.ModRevision
		case strings.HasPrefix(key, certs.LostHostKey(s.prefix, "")):
			b.lostHost = strings.TrimPrefix(key, certs.LostHostKey(s.prefix, ""))
		case key != certs.ReplacementKey(s.prefix):
			if s.findIdentity(hostsFolder).Verify(reportPurpose, kv.Value, &r) == nil && key == s.reportKey(r.Host) {
				b.reports[r.Host] = r
			}
		case string(kv.Value) == certs.RenewalAsked:
			b.request = kv.ModRevision
		default:
			b.outcome = &Replacement{}
			_ = json.Unmarshal(kv.Value, b.outcome) // what cannot be read counts as not replaced
		}
	}
	return b, nil
}

// commit changes etcd, unless the request or the plan has changed since b was read.
func (s *site) commit(ctx context.Context, b *board, ops ...clientv3.Op) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	_, err := s.Txn(ctx).If(
		clientv3.Compare(clientv3.ModRevision(certs.ReplacementKey(s.prefix)), "=", b.request),
		clientv3.Compare(clientv3.ModRevision(s.planKey()), "=", b.planRevision),
	).Then(ops...).Commit()
	return err
}

// finish ends the request. It empties the witness's offers too.
func (s *site) finish(ctx context.Context, b *board, outcome Replacement, members ...*member) error {
	text, err := json.Marshal(outcome)
	if err != nil {
		return err
	}
	ops := []clientv3.Op{
		clientv3.OpPut(certs.ReplacementKey(s.prefix), string(text)), clientv3.OpDelete(s.planKey()), clientv3.OpDelete(s.reportKey(""), clientv3.WithPrefix()),
	}
	for _, m := range members {
		ops = append(ops, clientv3.OpPut(setup.SuccessorKey(m.cert), ""), clientv3.OpDelete(setup.OfferKey(m.cert)))
	}
	return s.commit(ctx, b, ops...)
}

// advance does what this host can do now. The error says what the replacement waits for.
func (h *Host) advance(ctx context.Context) (*board, error) {
	if h.CADir != "" {
		// colod setup has this lock while it may hand the present authorities to a new machine.
		unlockDir, err := setup.LockDir(h.CADir, false)
		if err == nil {
			defer unlockDir()
		} else if !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("colod setup, colod host add or another renewal runs on host %s: %w", h.Config.Node, err)
		}
		unlock, err := h.lockFiles()
		if err != nil {
			return nil, err
		}
		defer unlock()
	}
	s, err := h.connect(ctx) // again each time, because the files change and the witness restarts
	if h.isSuperseded(err) {
		return nil, absence("the witness no longer admits host " + h.Config.Node + ". The other hosts take the last step")
	}
	if err != nil {
		return nil, err
	}
	defer s.Close()
	b, err := s.readBoard(ctx)
	if err != nil || b.request == 0 || b.lostHost != "" {
		return b, err
	}
	cluster, err := h.FetchCluster(ctx)
	switch {
	case err != nil:
		return b, err
	case cluster.Source != "registry":
		return b, fmt.Errorf("colod on host %s cannot list the hosts: %s", h.Config.Node, cluster.Problem)
	case h.CADir == "" || !slices.Contains(cluster.SiteHosts, h.Config.Node):
		if _, err := collectReports(b, cluster); err != nil {
			return b, err
		}
		return b, errors.New("the hosts have not finished. To see why, run colod cert replace as root on a host of the site")
	}
	if err := checkOneGroup(cluster); err != nil {
		if b.plan != nil {
			if wait := h.awaitUnknownHost(b, err); wait != nil {
				return b, wait
			}
			err = fmt.Errorf("the replacement has stopped half way, which cuts no machine off, but leaves the old keys working, because %w", err)
		}
		return b, errors.Join(err, s.finish(ctx, b, Replacement{Reason: err.Error()}))
	}
	_ = os.Remove(h.unknownHostFile()) // there is usually none
	err = s.takePart(ctx, b, cluster)
	if why := refusal(""); errors.As(err, &why) && b.plan == nil {
		return b, errors.Join(err, s.finish(ctx, b, Replacement{Reason: string(why)}))
	}
	return b, err
}

// unknownHostPatience is how long a plan outlives an unknown host in the registry. A host that
// colod host add is adding registers before all other hosts know it.
const unknownHostPatience = 5 * time.Minute

// unknownHostFile has the request and the refusal of checkOneGroup, and was written when they were
// first seen together. One run of the service is shorter than unknownHostPatience.
func (h *Host) unknownHostFile() string { return filepath.Join(h.CADir, "replacement.unknown") }

// awaitUnknownHost returns a reason to wait until the refusal has lasted for unknownHostPatience.
func (h *Host) awaitUnknownHost(b *board, refused error) error {
	file, seen := h.unknownHostFile(), fmt.Appendln(nil, b.request, refused)
	if before, _ := os.ReadFile(file); !bytes.Equal(before, seen) {
		if err := atomicfile.Replace(file, seen); err != nil {
			return err
		}
	}
	info, err := os.Stat(file)
	if err == nil && time.Since(info.ModTime()) < unknownHostPatience {
		return errors.New("the witness lists a host that has not connected to this host yet: see colod host list")
	}
	return err
}

// collectReports returns the reports of all hosts of the site, or says whose report is missing.
func collectReports(b *board, cluster *api.Cluster) (map[string]report, error) {
	reports := map[string]report{}
	var missing error
	for _, n := range cluster.Nodes {
		if !n.ReplacesAuthorities() && n.Up {
			return nil, absence(fmt.Sprintf("host %s has colod %s, which cannot replace the authorities: upgrade it", n.Name, n.Colod))
		}
	}
	for _, host := range cluster.SiteHosts {
		if r, ok := b.reports[host]; ok && r.Boot == findHost(cluster, host).Boot {
			reports[host] = r
		} else if !errors.As(missing, new(absence)) {
			missing = explainWait(cluster, host)
		}
	}
	return reports, missing
}

// findHost returns the entry of a host, which is empty if the registry lacks the host.
func findHost(cluster *api.Cluster, host string) api.ClusterNode {
	if i := slices.IndexFunc(cluster.Nodes, func(n api.ClusterNode) bool { return n.Name == host }); i >= 0 {
		return cluster.Nodes[i]
	}
	return api.ClusterNode{}
}

func explainWait(cluster *api.Cluster, host string) error {
	if n := findHost(cluster, host); n.Linked && !n.Up || n.Name == "" {
		return absence(fmt.Sprintf("host %[1]s is not connected. Start it, or if it is gone for good, run colod host remove %[1]s", host))
	}
	return fmt.Errorf("host %s has not taken its step: see journalctl -u colod-cert-renew there", host)
}

// takePart is advance on a host of the site that may sign.
func (s *site) takePart(ctx context.Context, b *board, cluster *api.Cluster) error {
	self := s.Config.Node
	signer, err := s.openAuthority(hostsFolder)
	if err != nil {
		return err
	}
	key, err := s.openPlanKey()
	if err != nil {
		return err
	}
	own := b.reports[self]
	if public := key.PublicKey().Bytes(); !bytes.Equal(own.Key, public) {
		own = report{Host: self, Key: public}
	}
	own.Boot = findHost(cluster, self).Boot
	if !reflect.DeepEqual(own, b.reports[self]) {
		return s.publish(ctx, b, s.reportKey(self), reportPurpose, own)
	}
	reports, err := collectReports(b, cluster)
	if err != nil {
		return err
	}

	// After its last step, a host no longer trusts the plan's signer. Its own report then vouches.
	var p plan
	digest := fmt.Sprintf("%x", sha256.Sum256(b.plan))
	err = s.findIdentity(hostsFolder).Verify(planPurpose, b.plan, &p)
	isTrusted := err == nil || errors.Is(err, certs.ErrUnsigned) && own.Plan == digest
	if !isTrusted || !p.fits(b.request, reports) {
		return s.publishPlan(ctx, b, signer, reports)
	}
	next, err := p.open(self, key)
	if err != nil {
		return fmt.Errorf("open the new authorities: %w", err)
	}

	reached, slowest := trustsNew, self
	for _, host := range cluster.SiteHosts {
		done := reports[host].Step
		if reports[host].Plan != digest {
			done = 0
		}
		if done < reached || done == reached && host == self {
			reached, slowest = done, host
		}
	}
	members, err := s.guideWitness(ctx, b, next[etcdFolder], reached)
	switch {
	case err != nil:
		return err
	case reached == trustsNew:
		return s.finishPlan(ctx, b, members)
	case slowest != self:
		return explainWait(cluster, slowest)
	}
	own.Plan, own.Step = digest, reached+1
	if err := s.takeStep(own.Step, next); err != nil {
		return err
	}
	if !s.findIdentity(hostsFolder).IsKept(s.Config.KeptCertificate("node")) {
		return fmt.Errorf("colod on host %s has not read its new certificates: see colod status there", self)
	}
	return s.publish(ctx, b, s.reportKey(self), reportPurpose, own)
}

// publish signs v with the authority that the host holds now, and writes it to etcd.
func (s *site) publish(ctx context.Context, b *board, key, purpose string, v any) error {
	signer, err := s.openAuthority(hostsFolder)
	if err != nil {
		return err
	}
	signed, err := signer.Sign(purpose, v)
	if err != nil {
		return err
	}
	return s.commit(ctx, b, clientv3.OpPut(key, string(signed)))
}

func (s *site) publishPlan(ctx context.Context, b *board, hosts *certs.Authority, reports map[string]report) error {
	why, err := s.explainEtcdKept(ctx)
	if err != nil {
		return err
	}
	old := authoritySet{hostsFolder: hosts}
	if why == "" {
		if old[etcdFolder], err = s.openAuthority(etcdFolder); err != nil {
			return err
		}
	}
	p, err := makePlan(b.request, old, reports)
	if err != nil {
		return err
	}
	return s.publish(ctx, b, s.planKey(), planPurpose, p)
}

// finishPlan ends the request after the last step. members is empty if etcd's authority has stayed.
func (s *site) finishPlan(ctx context.Context, b *board, members []*member) (err error) {
	outcome := Replacement{Hosts: true, Etcd: len(members) > 0}
	if !outcome.Etcd {
		if outcome.Reason, err = s.explainEtcdKept(ctx); err != nil {
			return err
		}
		outcome.Reason = cmp.Or(outcome.Reason, "the witness could not install a new authority at the start: run colod cert replace again")
	}
	return s.finish(ctx, b, outcome, members...)
}

// explainEtcdKept says why the hosts cannot replace etcd's authority, or returns "".
func (s *site) explainEtcdKept(ctx context.Context) (string, error) {
	const byHand = "replace the authority of etcd where it was made, or withdraw the certificate there"
	if _, err := s.openAuthority(etcdFolder); err != nil {
		return "the hosts do not hold etcd's authority: " + byHand, nil
	}
	for _, endpoint := range s.Config.Arbiter.Etcd.Endpoints {
		m, err := s.probe(ctx, endpoint)
		if err != nil {
			return "", err
		}
		res, err := s.get(ctx, setup.SuccessorKey(m.cert), clientv3.WithKeysOnly())
		if err != nil {
			return "", err
		}
		if len(res.Kvs) == 0 {
			return "the witness at " + endpoint + " cannot install a new authority. Update it with colod setup --witness, and then run colod cert replace. " +
				"For an etcd of your own, " + byHand, nil
		}
	}
	// Clients that the site does not know would be cut off.
	res, err := s.get(ctx, "", clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return "", err
	}
	for _, kv := range res.Kvs {
		if key := string(kv.Key); !strings.HasPrefix(key, s.prefix+"/") && !strings.HasPrefix(key, "/colod-witness/") {
			return fmt.Sprintf("etcd has other users, such as the one of the key %q: %s", key, byHand), nil
		}
	}
	return "", nil
}

// guideWitness asks the members of etcd for what the hosts' next step needs, after all hosts have
// reached a step. It fails until their handshakes show it. next is nil if etcd's authority stays.
func (s *site) guideWitness(ctx context.Context, b *board, next *certs.Authority, reached step) (members []*member, err error) {
	if next == nil || reached == 0 {
		return nil, nil
	}
	signer, err := s.openAuthority(etcdFolder)
	if err != nil {
		return nil, err
	}
	// One member at a time, because each restarts.
	for _, endpoint := range s.Config.Arbiter.Etcd.Endpoints {
		m, err := s.probe(ctx, endpoint)
		if err != nil {
			return nil, err
		}
		offer := setup.Successor{Authority: next.Cert.Raw, Alone: reached >= usesNew}
		if m.follows(next, offer.Alone) {
			members = append(members, m)
			continue
		}
		if offer.Cert, err = next.Reissue(m.cert, m.cert.PublicKey); err != nil {
			return nil, err
		}
		signed, err := signer.Sign(setup.SuccessorPurpose, offer)
		if err != nil {
			return nil, err
		}
		if err := s.commit(ctx, b, clientv3.OpPut(setup.SuccessorKey(m.cert), string(signed))); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("the witness at %s has not taken the new authority: see its log, or restart it", endpoint)
	}
	return members, nil
}

// follows reports whether the member has carried out a setup.Successor.
func (m *member) follows(next *certs.Authority, alone bool) bool {
	trustsNext := slices.ContainsFunc(m.trusted, func(subject []byte) bool { return bytes.Equal(subject, next.Cert.RawSubject) })
	trustsFormer := slices.ContainsFunc(m.trusted, func(subject []byte) bool { return certs.IsPredecessor(subject, next.Cert) })
	return trustsNext && (!alone || !trustsFormer && next.Signed(m.cert))
}

// isSuperseded reports whether a handshake has failed because the server has the certificate of a
// successor that this host does not trust. A witness that was set back has a predecessor's.
func (h *Host) isSuperseded(err error) bool {
	unknown, ok := errors.AsType[x509.UnknownAuthorityError](err)
	if !ok || unknown.Cert == nil || !isOfSetup(unknown.Cert) {
		return false
	}
	own, err := h.findIdentity(etcdFolder).ReadLeaf()
	return err == nil && certs.CountPredecessors(unknown.Cert.Issuer) >= max(1, certs.CountPredecessors(own.Issuer))
}

// IsShutOut reports whether the site has replaced its authorities without this host. The site does
// that only after the host's removal, of which the host can then no longer learn.
func (h *Host) IsShutOut(ctx context.Context) bool {
	s, err := h.connect(ctx)
	if err == nil {
		s.Close()
	}
	return h.isSuperseded(err)
}
