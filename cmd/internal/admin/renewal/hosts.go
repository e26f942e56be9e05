package renewal

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/internal/certs"
	"colod/internal/util/bounded"
)

// This file asks the other hosts to renew their certificates. Each host has one key in etcd, which
// holds first the request and then the host's answer. The type site is this host's connection to
// etcd (etcd.go), and the registry is the list of hosts there.

// maxHosts is more than a site has.
const maxHosts = 1000

// askOthers asks all other hosts of the registry to renew their certificates, and returns their
// names. The request waits in etcd for a host that is off. own answers a request for this host.
func (s *site) askOthers(ctx context.Context, own []Result) (asked []string, err error) {
	if err := s.answer(ctx, own); err != nil {
		return nil, err
	}
	res, err := s.get(ctx, s.prefix+"/nodes/", clientv3.WithPrefix(), clientv3.WithKeysOnly(), clientv3.WithLimit(maxHosts))
	if err != nil {
		return nil, err
	}
	for _, kv := range res.Kvs {
		if name := path.Base(string(kv.Key)); name != s.Config.Node {
			if err := s.put(ctx, certs.RenewalKey(s.prefix, name), certs.RenewalAsked); err != nil {
				return asked, err
			}
			asked = append(asked, name)
		}
	}
	return asked, nil
}

// readAnswer returns a host's last answer, or nil while it is asked or if it never was.
func (s *site) readAnswer(ctx context.Context, host string) (answer []Result, asked bool) {
	res, err := s.get(ctx, certs.RenewalKey(s.prefix, host))
	if err != nil || len(res.Kvs) == 0 {
		return nil, false
	}
	if json.Unmarshal(res.Kvs[0].Value, &answer) != nil {
		return nil, string(res.Kvs[0].Value) == certs.RenewalAsked
	}
	return answer, false
}

func (s *site) isAsked(ctx context.Context) bool {
	_, asked := s.readAnswer(ctx, s.Config.Node)
	return asked
}

func (s *site) answer(ctx context.Context, results []Result) error {
	text, err := json.Marshal(results)
	if err != nil {
		return err
	}
	return s.put(ctx, certs.RenewalKey(s.prefix, s.Config.Node), string(text))
}

// awaitAnswers collects what the hosts have done. It does not wait for one that etcd knows to be
// off.
func (s *site) awaitAnswers(ctx context.Context, hosts []string) (results []Result) {
	deadline := time.Now().Add(s.Wait)
	for _, host := range hosts {
		var answer []Result
		off := false
		_ = bounded.PollFor(ctx, time.Until(deadline), pollEvery, func() (bool, error) {
			answer, _ = s.readAnswer(ctx, host)
			alive, err := s.get(ctx, s.prefix+"/alive/"+host)
			off = err == nil && len(alive.Kvs) == 0
			return len(answer) > 0 || off, nil
		})
		for _, r := range answer {
			if r.Machine = host; r.State == Foreign && r.Certificate == "node" { // this host holds that authority
				r.State = Failed
			}
			results = append(results, r)
		}
		if len(answer) > 0 {
			continue
		}
		reason := "no answer. If it is off, it renews its certificates when it is back. Otherwise see journalctl -u colod-cert-renew there"
		if off {
			reason = fmt.Sprintf("it is off, and renews its certificates when it is back. If it is gone for good: colod host remove %s", host)
		}
		results = append(results, Result{Machine: host, State: Pending, Reason: reason})
	}
	return results
}
