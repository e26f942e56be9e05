package renewal

import (
	"bytes"
	"crypto/ecdh"
	"crypto/hpke"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"colod/internal/certs"
	"colod/internal/util/atomicfile"
)

// This file has the messages of a replacement of the authorities (replace.go). They pass through
// etcd, which the witness, the user colod and a removed host can read and write. So each is signed
// by the hosts' authority, and the new keys are encrypted for each remaining host.

// The purposes of the signatures.
const (
	reportPurpose = "report of a host"
	planPurpose   = "plan of new authorities"
)

// step is how far a host has carried out a plan. No host takes a step before all hosts have
// reported the step before it.
type step int

const (
	trustsBoth step = iota + 1 // it trusts the new authorities too
	usesNew                    // it holds them, and shows their certificates
	trustsNew                  // it trusts the former authorities no longer
)

// report is what a host says of itself.
type report struct {
	Host string `json:"host"`
	Boot uint64 `json:"boot"` // of its daemon. A machine that replaces the host has another one
	Key  []byte `json:"key"`  // public key, for which a plan is encrypted
	Plan string `json:"plan"` // digest of the plan that Step is about
	Step step   `json:"step"`
}

// plan has the new authorities.
type plan struct {
	Request int64               `json:"request"` // revision of the request in etcd
	Copies  map[string]hostCopy `json:"copies"`  // by host
}

// hostCopy is the new authorities for one host.
type hostCopy struct {
	Key       []byte `json:"key"` // as in the host's report
	Encrypted []byte `json:"encrypted"`
}

// authoritySet has authorities by their folders in the directory of the authorities.
type authoritySet map[string]*certs.Authority

var kem = hpke.DHKEM(ecdh.P256())

// makePlan encrypts a successor of each of the authorities for the hosts of the reports.
func makePlan(request int64, authorities authoritySet, reports map[string]report) (*plan, error) {
	files := map[string]*certs.Host{}
	for folder, old := range authorities {
		next, err := old.NewSuccessor()
		if err != nil {
			return nil, err
		}
		if files[folder], err = next.Encode(); err != nil {
			return nil, err
		}
	}
	secret, err := json.Marshal(files)
	if err != nil {
		return nil, err
	}
	p := &plan{Request: request, Copies: map[string]hostCopy{}}
	for host, r := range reports {
		key, err := kem.NewPublicKey(r.Key)
		if err != nil {
			return nil, err
		}
		encrypted, err := hpke.Seal(key, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(planPurpose), secret)
		if err != nil {
			return nil, err
		}
		p.Copies[host] = hostCopy{r.Key, encrypted}
	}
	return p, nil
}

// fits reports whether the plan answers the request, and is for exactly the hosts of the reports.
// Otherwise a host lacks the new keys, or a machine that has left the site has them.
func (p *plan) fits(request int64, reports map[string]report) bool {
	for host, r := range reports {
		if !bytes.Equal(p.Copies[host].Key, r.Key) {
			return false
		}
	}
	return p.Request == request && len(p.Copies) == len(reports)
}

// open decrypts a host's copy.
func (p *plan) open(host string, key hpke.PrivateKey) (authoritySet, error) {
	secret, err := hpke.Open(key, hpke.HKDFSHA256(), hpke.AES256GCM(), []byte(planPurpose), p.Copies[host].Encrypted)
	if err != nil {
		return nil, err
	}
	var files map[string]certs.Host
	if err := json.Unmarshal(secret, &files); err != nil {
		return nil, err
	}
	next := authoritySet{}
	for folder, f := range files {
		if next[folder], err = certs.ParseAuthority(f.CertPEM, f.KeyPEM); err != nil {
			return nil, err
		}
	}
	if next[hostsFolder] == nil {
		return nil, errors.New("the plan lacks the hosts' authority")
	}
	return next, nil
}

// planKeyFile has the seed of the key that opens this host's copy of a plan. It exists only during
// a replacement, so the plans in the witness's backups cannot be opened later.
func (h *Host) planKeyFile() string { return filepath.Join(h.CADir, "replacement.key") }

// openPlanKey returns that key, and makes it if there is none.
func (h *Host) openPlanKey() (hpke.PrivateKey, error) {
	seed, err := os.ReadFile(h.planKeyFile())
	if errors.Is(err, fs.ErrNotExist) {
		seed = []byte(rand.Text() + rand.Text())
		err = atomicfile.Replace(h.planKeyFile(), seed)
	}
	if err != nil {
		return nil, err
	}
	return kem.DeriveKeyPair(seed)
}
