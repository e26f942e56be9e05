package etcd

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"
)

// This file stores the signs of the roll call (package rollcall), by which a host asks through the
// witness whether a silent host is alive. They are not the registry's signs of life of alive.go.

func (a *Witness) signKey(from, to string) string { return a.cfg.Prefix + "/signs/" + from + "/" + to }

// ExchangeSigns implements witness.Witness. It writes the sign of life of host from for host to,
// and returns the last sign in the opposite direction, or nil if there is none.
func (a *Witness) ExchangeSigns(ctx context.Context, from, to string, sign []byte) ([]byte, error) {
	theirs, _, err := a.writeAndRead(ctx, a.signKey(to, from), nil, clientv3.OpPut(a.signKey(from, to), string(sign)))
	return theirs, named("write a sign of life", false, err)
}
