package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/coordinator/statefile"
	"colod/qmp"
)

// A reload applies the keys pairs and notify. A pair whose entry has changed gets a new driver, which
// takes its VM up as after a restart of colod. The new driver has a boot number of its own, and that
// tells the other nodes that the old one's session is gone. No other pair is touched.

// errStopping refuses a reload that comes too late.
var errStopping = errors.New("colod or its host is stopping; colod reads the file at its next start")

// Reload reads the configuration file and applies what has changed. After an error nothing has changed.
func (n *Node) Reload() (api.ReloadAnswer, error) {
	n.changing.Lock()
	defer n.changing.Unlock()
	answer := api.ReloadAnswer{File: n.cfg.File, Changes: []api.ConfigChange{}}
	if n.resting || n.departs() { // a new driver would take guests again
		return answer, errStopping
	}
	file, err := config.Load(n.cfg.File)
	if err != nil {
		return answer, err
	}
	if file.Node != n.cfg.Node {
		return answer, fmt.Errorf("%s is for node %s, and this colod runs as node %s", file.File, file.Node, n.cfg.Node)
	}
	if host, ok := n.opt.Platform.(interface{ AddPrivateFiles(*config.Config) }); ok {
		host.AddPrivateFiles(file)
	}
	answer.Changes = append(answer.Changes, n.reloadPairs(file)...)
	answer.Changes = append(answer.Changes, n.reloadNode(file)...)
	for _, c := range answer.Changes {
		log := n.log.Info()
		if !c.Applied {
			log = n.log.Warn().Str("reason", c.Reason)
		}
		log.Str("pair", c.Pair).Str("kind", c.Kind).Strs("keys", c.Keys).Bool("applied", c.Applied).Msg("the configuration has changed")
	}
	n.wakeRegistry()
	return answer, nil
}

// reloadNode applies the keys outside pairs, as far as a running daemon can.
func (n *Node) reloadNode(file *config.Config) (changes []api.ConfigChange) {
	next := *n.applied.Load()
	keys := slices.DeleteFunc(listChangedKeys(&next, file), func(key string) bool { return key == "pairs" })
	notifyAt := slices.Index(keys, "notify")
	next.Notify, next.Warnings = file.Notify, file.Warnings
	n.applied.Store(&next)
	if notifyAt >= 0 {
		n.closeNotify()
		n.openNotify()
		keys = slices.Delete(keys, notifyAt, notifyAt+1)
		changes = append(changes, api.ConfigChange{Kind: api.ConfigChanged, Keys: []string{"notify"}, Applied: true})
	}
	if len(keys) > 0 {
		changes = append(changes, api.ConfigChange{Kind: api.ConfigChanged, Keys: keys, Reason: "this needs systemctl restart colod"})
	}
	return changes
}

// reloadPairs removes pairs first, because a new one may use their taps.
func (n *Node) reloadPairs(file *config.Config) (changes []api.ConfigChange) {
	note := func(c api.ConfigChange, err error) {
		if c.Applied = err == nil; err != nil {
			c.Reason = err.Error()
		}
		changes = append(changes, c)
	}
	running := n.applied.Load().Pairs
	for i := range running {
		if p := &running[i]; findPair(file.Pairs, p.Name) == nil {
			note(api.ConfigChange{Pair: p.Name, Kind: api.ConfigRemoved}, n.removePair(p))
		}
	}
	for i := range file.Pairs {
		p := &file.Pairs[i]
		if reflect.DeepEqual(p.Fencing, file.Fencing) {
			p.Fencing = n.cfg.Fencing // the node's key changes only with a restart
		}
		if old := findPair(running, p.Name); old == nil {
			note(api.ConfigChange{Pair: p.Name, Kind: api.ConfigAdded}, n.addPair(p))
		} else if keys := listChangedKeys(old, p); len(keys) > 0 {
			note(api.ConfigChange{Pair: p.Name, Kind: api.ConfigChanged, Keys: keys}, n.changePair(old, p))
		}
	}
	n.sortPairs(file.Pairs)
	return changes
}

// addPair also replaces the driver of a pair in which this node takes part as a spare.
func (n *Node) addPair(p *config.Pair) error {
	if err := n.checkFit(p); err != nil {
		return err
	}
	var idle *idlePair
	n.mu.Lock()
	d, making := n.drivers[p.Name], n.making[p.Name]
	if d == nil && !making {
		idle = n.park(p)
	}
	n.mu.Unlock()
	if making {
		return errors.New("this node is just joining or leaving the pair as a spare: reload again")
	}
	if d != nil {
		var err error
		if idle, err = n.closePair(p, refusePrimary("its guest runs here by another node's description: run colod switchover "+p.Name)); err != nil {
			return err
		}
		if err := statefile.Remove(n.takenFile(p.Name)); err != nil {
			n.log.Warn().Err(err).Str("pair", p.Name).Msg("the other node's description of the pair stays on disk until the next start")
		}
	}
	if err := n.serve(idle, makeBoot()); err != nil {
		n.unpark(idle)
		return err
	}
	n.setApplied(p.Name, p)
	return nil
}

// refusePrimary returns the rule for closePair that keeps the driver of a primary.
func refusePrimary(why string) func(pair.Role) error {
	return func(role pair.Role) error {
		if role == pair.Speaker {
			return errors.New(why + ", and reload again")
		}
		return nil
	}
}

// changePair goes back to the old entry if the new one cannot be served.
func (n *Node) changePair(old, p *config.Pair) error {
	if err := n.checkFit(p); err != nil {
		return err
	}
	idle, err := n.closePair(old, func(role pair.Role) error {
		if role != pair.NoRole && !hasSameDevices(old, p) {
			return fmt.Errorf("a running guest keeps its network cards and disks: run colod stop %s, and reload again", p.Name)
		}
		return nil
	})
	if err != nil {
		return err
	}
	n.setIdleConfig(idle, p)
	if err = n.serve(idle, makeBoot()); err == nil {
		n.setApplied(p.Name, p)
		return nil
	}
	n.setIdleConfig(idle, old)
	if again := n.serve(idle, makeBoot()); again != nil {
		n.reportIdle(idle, again)
	}
	return err
}

func (n *Node) removePair(p *config.Pair) error {
	idle, err := n.closePair(p, refusePrimary("its guest runs here: end it with colod vm delete "+p.Name+", or move it to another host"))
	if err != nil {
		return err
	}
	n.unpark(idle)
	n.setApplied(p.Name, nil)
	if r := n.Registry(); r != nil {
		ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Arbiter.Limit())
		defer cancel()
		if err := r.Forget(ctx, p.Name, n.cfg.Node); err != nil {
			n.log.Warn().Err(err).Str("pair", p.Name).Msg("colod status --all still shows the removed pair")
		}
	}
	return nil
}

// settleWait is how long a reload waits for a pair that is changing its role. Tests have less.
var settleWait = 10 * time.Second

// closePair ends a pair's driver as the end of colod does, and leaves the pair idle. A guest whose
// primary is here keeps running. allow gets this node's role, and may refuse.
func (n *Node) closePair(p *config.Pair, allow func(pair.Role) error) (*idlePair, error) {
	d := n.Driver(p.Name)
	if d == nil {
		if _, alive := qmp.RegisteredTaps(platform.VMDir(n.cfg.RunDir, p.Name)); alive {
			if allow(pair.Speaker) != nil {
				return nil, errors.New("a VM of the pair runs here without a driver, so this needs systemctl restart colod")
			}
		}
		n.mu.RLock()
		defer n.mu.RUnlock()
		return n.findIdle(p.Name), nil
	}
	if err := n.restPair(d, allow); err != nil {
		return nil, err
	}
	n.mu.Lock()
	n.takeOut(p.Name) // only now: the pair needs the other node's messages to come to rest
	idle := n.park(p)
	n.mu.Unlock()
	if err := d.Close(false); err != nil {
		n.log.Warn().Err(err).Str("pair", p.Name).Msg("the pair was not closed in order")
	}
	return idle, nil
}

// restPair brings a pair to rest, unless that could cost its guest the service or its last copy.
func (n *Node) restPair(d *driver.Driver, allow func(pair.Role) error) error {
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Arbiter.Limit())
	_, unread := n.arb.Get(ctx, d.Name())
	cancel()
	for end := time.Now().Add(settleWait); !n.departs(); time.Sleep(50 * time.Millisecond) {
		err := d.RestIf(n.ctx, func(role pair.Role) error {
			if role != pair.NoRole && unread != nil { // a new driver lets no guest speak without the record
				return fmt.Errorf("a running guest's entry changes only while the witness answers: %w", unread)
			}
			return allow(role)
		})
		if !errors.Is(err, driver.ErrUnsettled) || time.Now().After(end) {
			return err
		}
	}
	return errStopping
}

// checkFit refuses an entry that conflicts with what the daemon runs. The file itself was checked,
// but changes that were not applied are not in it.
func (n *Node) checkFit(p *config.Pair) error {
	own, now := p.NodeOf(n.cfg.Node), n.self()
	if !slices.Equal(own.Paths, now.Paths) || own.Address != now.Address && len(n.applied.Load().Pairs) > 0 {
		return errors.New("the addresses of this node have changed, which needs systemctl restart colod")
	}
	for _, node := range p.Nodes {
		if o := n.otherNode(node.Name); o != nil && !slices.Equal(o.node.Addresses(), node.Addresses()) {
			return fmt.Errorf("the addresses of node %s have changed, which needs systemctl restart colod", node.Name)
		}
	}
	for _, other := range n.pairsHere() {
		if other.Name == p.Name {
			continue
		}
		for _, card := range p.Cards() {
			if slices.ContainsFunc(other.Cards(), func(c config.Network) bool { return c.Tap == card.Tap }) {
				return fmt.Errorf("pair %s still uses the tap %s", other.Name, card.Tap)
			}
		}
		for _, disk := range p.Disks {
			if slices.ContainsFunc(other.Disks, func(d config.Disk) bool { return d.Path == disk.Path }) {
				return fmt.Errorf("pair %s still uses %s", other.Name, disk.Path)
			}
		}
	}
	return nil
}

// hasSameDevices reports whether two entries have the same network cards and disks, apart from the disks' sizes.
func hasSameDevices(a, b *config.Pair) bool {
	return reflect.DeepEqual(a.Cards(), b.Cards()) && slices.EqualFunc(a.Disks, b.Disks, func(x, y config.Disk) bool {
		x.Size = y.Size
		return x == y
	})
}

// setApplied records the entry with which a pair runs, or nil for none.
func (n *Node) setApplied(name string, p *config.Pair) {
	next := *n.applied.Load()
	next.Pairs = slices.Clone(next.Pairs)
	switch at := indexPair(next.Pairs, name); {
	case p == nil:
		next.Pairs = slices.Delete(next.Pairs, at, at+1)
	case at < 0:
		next.Pairs = append(next.Pairs, *p)
	default:
		next.Pairs[at] = *p
	}
	n.applied.Store(&next)
}

// sortPairs brings the drivers into the order of the file. Those that it does not list come last.
func (n *Node) sortPairs(pairs []config.Pair) {
	n.mu.Lock()
	defer n.mu.Unlock()
	slices.SortStableFunc(n.order, func(a, b string) int { return cmp.Compare(uint(indexPair(pairs, a)), uint(indexPair(pairs, b))) })
}

func indexPair(pairs []config.Pair, name string) int {
	return slices.IndexFunc(pairs, func(p config.Pair) bool { return p.Name == name })
}

func findPair(pairs []config.Pair, name string) *config.Pair {
	if at := indexPair(pairs, name); at >= 0 {
		return &pairs[at]
	}
	return nil
}

// listChangedKeys returns the keys of the file in which two structs of the configuration differ.
func listChangedKeys[T any](a, b *T) (keys []string) {
	x, y := reflect.ValueOf(a).Elem(), reflect.ValueOf(b).Elem()
	for i := range x.NumField() {
		key := x.Type().Field(i).Tag.Get("yaml")
		if key != "" && key != "-" && !reflect.DeepEqual(x.Field(i).Interface(), y.Field(i).Interface()) {
			keys = append(keys, key)
		}
	}
	return keys
}
