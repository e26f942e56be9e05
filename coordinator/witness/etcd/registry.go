package etcd

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/witness/registry"
)

// This file implements registry.Registry in etcd. The registry lists the site's hosts and VMs. A
// view is what one host reports of one VM.

// Keys of the registry:
//
//	<prefix>/nodes/<host>               registry.Node
//	<prefix>/alive/<host>               since when the host runs; expires with its lease (see alive.go)
//	<prefix>/views/<host>/<vm>          registry.View
//	<prefix>/specs/<vm>                 a VM's description that an older colod has stored; only deleted
//	<prefix>/pairs/<vm>/record          the ownership record

const (
	// maxEntry bounds an entry, in bytes.
	maxEntry = 16 << 10
	// maxEntries bounds what a list reads: far more than one cluster serves.
	maxEntries = 10000
	// maxList bounds the total size of the entries of one list, in bytes.
	maxList = 64 << 20
)

func (a *Witness) hostKey(host string) string { return a.cfg.Prefix + "/nodes/" + host }

func (a *Witness) viewKey(host, vm string) string {
	return a.cfg.Prefix + "/views/" + host + "/" + vm
}

// RegisterHost reports that the host is alive, and writes its entry if it has changed.
func (a *Witness) RegisterHost(ctx context.Context, n registry.Node) error {
	op := "register host " + n.Name
	if err := checkName("node", n.Name); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	a.register.Lock()
	defer a.register.Unlock()
	// o remembers what was written for this host before (alive.go).
	o := a.own(n.Name)
	if err := a.renewSignOfLife(ctx, n.Name, o); err != nil {
		return named(op, false, err)
	}
	key := a.hostKey(n.Name)
	// etcd still has the entry as it was written from here, and nothing in it has changed.
	if o.revisions[key] != 0 && n.Same(o.host) {
		return nil
	}
	revision, err := a.write(ctx, op, key, n)
	if err == nil {
		o.revisions[key], o.host = revision, n
	}
	return err
}

// maxOps bounds the operations of one transaction: half of what etcd takes (server/embed/config.go,
// DefaultMaxTxnOps = 128).
const maxOps = 64

// Publish writes those views of a host that have changed. One transaction writes up to maxOps
// views, either all or none of them.
func (a *Witness) Publish(ctx context.Context, views ...registry.View) error {
	a.register.Lock()
	defer a.register.Unlock()
	changed := slices.DeleteFunc(slices.Clone(views), func(v registry.View) bool {
		o := a.own(v.Node)
		return o.revisions[a.viewKey(v.Node, v.Pair)] != 0 && v.Same(o.views[v.Pair])
	})
	for some := range slices.Chunk(changed, maxOps) {
		op := "publish VM " + some[0].Pair
		if len(some) > 1 {
			op = fmt.Sprintf("publish %d VMs", len(some))
		}
		var ops []clientv3.Op
		for _, v := range some {
			if err := checkName("node", v.Node); err != nil {
				return fmt.Errorf("%s: %w", op, err)
			}
			if err := checkName("pair", v.Pair); err != nil {
				return fmt.Errorf("%s: %w", op, err)
			}
			put, err := put(a.viewKey(v.Node, v.Pair), v)
			if err != nil {
				return fmt.Errorf("%s: %w", op, err)
			}
			ops = append(ops, put)
		}
		revision, err := a.change(ctx, op, ops...)
		if err != nil {
			return err
		}
		for _, v := range some {
			o := a.own(v.Node)
			o.revisions[a.viewKey(v.Node, v.Pair)], o.views[v.Pair] = revision, v
		}
	}
	return nil
}

func (a *Witness) write(ctx context.Context, op, key string, entry any) (revision int64, err error) {
	put, err := put(key, entry)
	if err != nil {
		return 0, fmt.Errorf("%s: %w", op, err)
	}
	return a.change(ctx, op, put)
}

// put returns the operation that writes an entry as JSON.
func put(key string, entry any) (clientv3.Op, error) {
	value, err := json.Marshal(entry)
	if err != nil {
		return clientv3.Op{}, err
	}
	if len(value) > maxEntry {
		return clientv3.Op{}, fmt.Errorf("entry of %d bytes, at most %d allowed", len(value), maxEntry)
	}
	return clientv3.OpPut(key, string(value)), nil
}

// ForgetHost removes a host's entry and views.
func (a *Witness) ForgetHost(ctx context.Context, name string) error {
	op := "forget host " + name
	if err := checkName("node", name); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	_, err := a.change(ctx, op, clientv3.OpDelete(a.hostKey(name)), clientv3.OpDelete(a.aliveKey(name)), clientv3.OpDelete(a.viewKey(name, ""), clientv3.WithPrefix()),
		clientv3.OpDelete(a.signKey(name, ""), clientv3.WithPrefix()))
	return err
}

// Forget removes a host's view of a VM.
func (a *Witness) Forget(ctx context.Context, vm, host string) error {
	op := "forget VM " + vm
	if err := checkName("node", host); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	if err := checkName("pair", vm); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	_, err := a.change(ctx, op, clientv3.OpDelete(a.viewKey(host, vm)))
	return err
}

func (a *Witness) specKey(vm string) string { return a.cfg.Prefix + "/specs/" + vm }

// ForgetVM removes what the registry has of a VM. Its record stays.
func (a *Witness) ForgetVM(ctx context.Context, vm string) error {
	op := "forget VM " + vm
	if err := checkName("pair", vm); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	all, err := a.VMs(ctx)
	if err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	ops := []clientv3.Op{clientv3.OpDelete(a.specKey(vm))}
	for _, p := range all {
		if p.Name == vm {
			for _, v := range p.Views {
				ops = append(ops, clientv3.OpDelete(a.viewKey(v.Node, vm)))
			}
		}
	}
	_, err = a.change(ctx, op, ops...)
	return err
}

// Remove deletes the ownership record of a VM. witness.Witness says when that is allowed.
func (a *Witness) Remove(ctx context.Context, vm string) error {
	op := "remove record of VM " + vm
	if err := checkName("pair", vm); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	_, err := a.change(ctx, op, clientv3.OpDelete(a.recordKey(vm)))
	if err == nil {
		a.mu.Lock()
		defer a.mu.Unlock()
		delete(a.seen, vm)
	}
	return err
}

// change carries out operations that are safe to repeat, and returns the revision that they made. A
// request that arrives late can undo a newer one of the same host. The host notices that when it
// next renews its sign of life.
func (a *Witness) change(ctx context.Context, op string, ops ...clientv3.Op) (revision int64, err error) {
	revision, _, err = ask(ctx, a, func(ctx context.Context, e *endpoint) (int64, error) {
		res, err := e.kv.Txn(ctx).Then(ops...).Commit()
		if err != nil {
			return 0, err
		}
		return res.Header.Revision, nil
	})
	return revision, named(op, false, err)
}

// Hosts lists the hosts.
func (a *Witness) Hosts(ctx context.Context) ([]registry.Node, error) {
	const op = "list hosts"
	kvs, err := a.list(ctx, a.hostKey(""), a.aliveKey(""))
	if err != nil {
		return nil, named(op, false, err)
	}
	seen := a.seenAlive(kvs[1])
	var hosts []registry.Node
	for _, kv := range kvs[0] {
		var n registry.Node
		name := strings.TrimPrefix(string(kv.Key), a.hostKey(""))
		if err := json.Unmarshal(kv.Value, &n); err != nil || n.Name != name {
			// The entry is another program's, or that of a newer colod. List its name at least.
			n = registry.Node{Name: name}
		}
		n.Updated = lastSeen(n.Updated, seen[name])
		hosts = append(hosts, n)
	}
	return hosts, nil
}

// VMs lists the VMs.
func (a *Witness) VMs(ctx context.Context) ([]registry.Pair, error) {
	const op = "list VMs"
	kvs, err := a.list(ctx, a.cfg.Prefix+"/pairs/", a.cfg.Prefix+"/views/", a.aliveKey(""))
	if err != nil {
		return nil, named(op, false, err)
	}
	seen := a.seenAlive(kvs[2])
	vms := map[string]*registry.Pair{}
	entryOf := func(name string) *registry.Pair {
		if vms[name] == nil {
			vms[name] = &registry.Pair{Name: name}
		}
		return vms[name]
	}
	for _, kv := range kvs[0] {
		name, ok := strings.CutSuffix(strings.TrimPrefix(string(kv.Key), a.cfg.Prefix+"/pairs/"), "/record")
		if !ok || checkName("pair", name) != nil {
			continue
		}
		st, why := decodeRecord(kv.Value, name)
		p := entryOf(name)
		if p.Broken = why; why == "" {
			p.Record = st.Record
		}
	}
	for _, kv := range kvs[1] {
		host, vm, ok := strings.Cut(strings.TrimPrefix(string(kv.Key), a.cfg.Prefix+"/views/"), "/")
		if !ok || checkName("pair", vm) != nil || checkName("node", host) != nil {
			continue
		}
		var v registry.View
		if err := json.Unmarshal(kv.Value, &v); err != nil || v.Pair != vm || v.Node != host {
			v = registry.View{Pair: vm, Node: host, Reason: "its entry cannot be read"}
		}
		v.Updated = lastSeen(v.Updated, seen[host])
		entryOf(vm).Views = append(entryOf(vm).Views, v) // in the keys' order: by host
	}
	var all []registry.Pair
	for _, p := range vms {
		all = append(all, *p)
	}
	slices.SortFunc(all, func(x, y registry.Pair) int { return strings.Compare(x.Name, y.Name) })
	return all, nil
}

// list reads all keys with the prefixes, at one moment.
func (a *Witness) list(ctx context.Context, prefixes ...string) ([][]*mvccpb.KeyValue, error) {
	var ops []clientv3.Op
	for _, p := range prefixes {
		ops = append(ops, clientv3.OpGet(p, clientv3.WithPrefix(), clientv3.WithLimit(maxEntries)))
	}
	kvs, _, err := ask(ctx, a, func(ctx context.Context, e *endpoint) ([][]*mvccpb.KeyValue, error) {
		res, err := e.kv.Txn(ctx).Then(ops...).Commit()
		if err != nil {
			return nil, err
		}
		if len(res.Responses) != len(ops) {
			return nil, fmt.Errorf("transaction answered with %d parts, not %d", len(res.Responses), len(ops))
		}
		var all [][]*mvccpb.KeyValue
		for _, r := range res.Responses {
			all = append(all, r.GetResponseRange().GetKvs())
		}
		return all, nil
	})
	return kvs, err
}
