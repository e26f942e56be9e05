package cards

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/host/platform"
	"colod/netfilter"
	"colod/proxy"
)

// This file treats all network cards of a VM as one. A card's "path" is its devices and filters in
// the kernel, and not a network between hosts. Its data path holds and compares its frames. Network
// (network.go) has both for one card.
//
// A released QEMU keeps running without colod. A foreign tap is that of a QEMU which colod adopts.

// Cards are the network cards of one VM. Each card has its own path through the kernel, its own
// data path and its own link to the other host. An operation on the VM as a whole, such as a
// checkpoint, is done on all of them.
type Cards struct {
	all   []*Network
	data  platform.VMDataPath
	joint *joint // the same as data for a VM with several cards, and otherwise nil
}

// NewCards prepares the cards of a VM, but opens nothing yet. events is called with each event of a
// data path and the index of its card.
func NewCards(p platform.Platform, vm *config.Pair, log zerolog.Logger, events func(card int, ev proxy.Event)) *Cards {
	if len(vm.Cards()) == 1 {
		w := &Network{Platform: p, VMConfig: vm, Log: log, Events: func(ev proxy.Event) { events(0, ev) }}
		return &Cards{all: []*Network{w}, data: w}
	}
	j := newJoint(len(vm.Cards()), events)
	c := &Cards{data: j, joint: j}
	for i, n := range vm.Cards() {
		c.all = append(c.all, &Network{
			Platform: p, VMConfig: vm.Card(i), Log: log.With().Str("tap", n.Tap).Logger(), Events: func(ev proxy.Event) { j.event(i, ev) },
		})
	}
	j.cards = c.all
	return c
}

// Data returns the data paths of all cards, combined into one.
func (c *Cards) Data() platform.VMDataPath { return c.data }

// Each returns the cards, in their order.
func (c *Cards) Each() []*Network { return c.all }

// Name returns the name of a card in reports and counters: its MAC address, or "" if the VM has
// only one card.
func (c *Cards) Name(card int) string {
	if len(c.all) == 1 {
		return ""
	}
	return c.all[card].VMConfig.Network.HardwareAddr().String()
}

// ByMAC returns the card with a MAC address. "" stands for the VM's only card.
func (c *Cards) ByMAC(mac string) (*Network, error) {
	if len(c.all) == 1 && mac == "" {
		return c.all[0], nil
	}
	want, err := net.ParseMAC(mac)
	vm := c.all[0].VMConfig.Name
	var macs []string
	for _, w := range c.all {
		own := w.VMConfig.Network.HardwareAddr()
		if err == nil && bytes.Equal(want, own) {
			return w, nil
		}
		macs = append(macs, own.String())
	}
	all := strings.Join(macs, ", ")
	if mac == "" {
		return nil, fmt.Errorf("VM %s has several network cards, and one can be recorded at a time: name it by its MAC address (%s)", vm, all)
	}
	return nil, fmt.Errorf("VM %s has no network card %q; it has %s", vm, mac, all)
}

// Silences returns how many checkpoints were taken because the secondary did not send on a card
// what the primary sent there. It is counted only for VMs with several cards.
func (c *Cards) Silences(card int) uint64 {
	if c.joint == nil {
		return 0
	}
	return c.joint.silencesOf(card)
}

// do calls fn for each card, even if it fails for some.
func (c *Cards) do(fn func(*Network) error) error {
	var errs []error
	for _, w := range c.all {
		errs = append(errs, fn(w))
	}
	return errors.Join(errs...)
}

// Open opens the path of each card. on gets the card's index and the tap that the configuration
// names. It returns the tap to use, or "" to open no path, and whether a running QEMU uses that
// tap. If on is nil, the configuration's taps are used. No other goroutine may use the cards
// meanwhile.
func (c *Cards) Open(on func(card int, own string) (tap string, running bool)) error {
	for i, w := range c.all {
		tap, running := w.VMConfig.Network.Tap, false
		if on != nil {
			tap, running = on(i, tap)
		}
		if tap == "" {
			continue
		}
		if err := w.Open(tap, running); err != nil {
			// Close the cards that were opened before this one.
			for _, w := range c.all[:i] {
				err = errors.Join(err, w.Close(), w.Detach())
			}
			return err
		}
	}
	return nil
}

// UseOwn changes each card to the tap that the configuration names, if it uses another tap. It
// makes a tap again that is gone, as that of a released QEMU is after its end. The caller makes sure
// that no QEMU runs.
func (c *Cards) UseOwn() error {
	return c.do(func(w *Network) error {
		if err := w.Use(w.VMConfig.Network.Tap, false); err != nil {
			return err
		}
		if gone, _ := w.Keep(); gone { // Watch reports all other faults
			return w.Renew()
		}
		return nil
	})
}

// UseForeign changes to the taps of a QEMU that already runs, either for all cards or for none.
func (c *Cards) UseForeign(taps []string) error {
	for i, w := range c.all {
		if err := w.Use(taps[i], true); err != nil {
			for _, w := range c.all[:i] {
				err = errors.Join(err, w.Use(w.VMConfig.Network.Tap, false))
			}
			return err
		}
	}
	return nil
}

// Join calls [Network.Join] for each card, and reports whether all taps are ready for HandOver.
// That makes the taps wait on their bridges, which with STP take a while to accept a new port.
func (c *Cards) Join() (ready bool, err error) {
	ready = true
	err = c.do(func(w *Network) error {
		yes, err := w.Join()
		ready = ready && yes
		return err
	})
	return ready, err
}

// Look returns what is wrong with the paths on this host.
func (c *Cards) Look() error { return c.do((*Network).Look) }

// HandOver connects the VM to its networks directly, without colod.
func (c *Cards) HandOver() error { return c.do((*Network).HandOver) }

// SetMode changes what the kernel does with the VM's frames.
func (c *Cards) SetMode(m netfilter.Mode) error {
	return c.do(func(w *Network) error { return w.SetMode(m) })
}

// Detach lets go of the paths, and leaves their devices and filters in the kernel.
func (c *Cards) Detach() error { return c.do((*Network).Detach) }

// Remove takes the paths out of the kernel.
func (c *Cards) Remove() error { return c.do((*Network).Remove) }
