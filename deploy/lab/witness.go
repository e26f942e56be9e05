package lab

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"colod/deploy/lab/etcd"
	"colod/internal/certs"
)

// This file starts and stops a lab's witness if that is etcd. Each member of etcd has a network
// namespace of its own. A lab without members uses a directory as its witness.

// witnessConfig describes the lab's etcd.
func (l *Lab) witnessConfig() etcd.Config {
	c := etcd.Config{Dir: filepath.Join(l.dir, "etcd"), Quota: l.state.Quota}
	for _, m := range l.Members() {
		c.Members = append(c.Members, etcd.Member{Name: m, Namespace: l.ns(m), Address: address(witnessNet, m)})
	}
	return c
}

// endpoints are where the hosts reach etcd; none with the file witness.
func (l *Lab) endpoints() []string {
	var all []string
	for _, m := range l.Members() {
		all = append(all, fmt.Sprintf("https://%s:%d", address(witnessNet, m), etcd.DefaultClientPort))
	}
	return all
}

// createWitness starts etcd, if the lab has one. etcd admits every client that the lab's authority
// knows, so each host uses its own certificate.
func (l *Lab) createWitness(ctx context.Context, authority *certs.Authority) error {
	if len(l.Members()) == 0 {
		return nil
	}
	l.progress("starting etcd on " + strings.Join(l.Members(), ", "))
	c := l.witnessConfig()
	c.Authority = authority
	_, err := etcd.Start(ctx, c)
	return err
}

// stopWitness kills members of etcd.
func (l *Lab) stopWitness(member string) (string, error) {
	c, err := etcd.Attach(l.witnessConfig())
	if err != nil {
		return "", err
	}
	var did []string
	for i, m := range l.Members() {
		if member == "" || m == member {
			if err := c.Kill(i); err != nil {
				return "", err
			}
			did = append(did, m)
		}
	}
	return "killed etcd on " + strings.Join(did, ", "), nil
}

// startWitness starts the members of etcd that do not run, and says which; ""
// if there were none. It does not wait until they serve.
func (l *Lab) startWitness(_ context.Context, member string) (string, error) {
	c, err := etcd.Attach(l.witnessConfig())
	if err != nil {
		return "", err
	}
	var did []string
	for i, m := range l.Members() {
		if c.PID(i) != 0 || member != "" && m != member {
			continue
		}
		if err := c.Restart(i); err != nil {
			return "", err
		}
		did = append(did, m)
	}
	if len(did) == 0 {
		return "", nil
	}
	return "started etcd on " + strings.Join(did, ", "), nil
}

// AwaitWitness returns when the first member of etcd serves.
func AwaitWitness(ctx context.Context, l *Lab) error {
	c, err := etcd.Attach(l.witnessConfig())
	if err != nil {
		return err
	}
	return c.WaitHealthy(ctx, 0)
}
