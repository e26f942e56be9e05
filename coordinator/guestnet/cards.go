package guestnet

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/platform"
	"colod/proxy"
)

// Cards are the network cards of one guest. Each has a path, a data path and a link to the other node of its own; what concerns
// the guest as a whole, such as a checkpoint, is done with all of them.
type Cards struct {
	all  []*Network
	data platform.GuestPath
}

// NewCards prepares the cards of a pair's guest; nothing is opened yet. events is told of which card an event is.
func NewCards(p platform.Platform, pair *config.Pair, log zerolog.Logger, events func(card int, ev proxy.Event)) *Cards {
	if len(pair.Cards()) == 1 {
		w := &Network{Platform: p, Pair: pair, Log: log, Events: func(ev proxy.Event) { events(0, ev) }}
		return &Cards{all: []*Network{w}, data: w}
	}
	j := newJoint(len(pair.Cards()), events)
	c := &Cards{data: j}
	for i, n := range pair.Cards() {
		c.all = append(c.all, &Network{
			Platform: p, Pair: pair.Card(i), Log: log.With().Str("tap", n.Tap).Logger(), Events: func(ev proxy.Event) { j.event(i, ev) },
		})
	}
	j.cards = c.all
	return c
}

// Data is the data paths of all cards.
func (c *Cards) Data() platform.GuestPath { return c.data }

// Each are the cards, in their order.
func (c *Cards) Each() []*Network { return c.all }

// Name names one of several cards in reports and counters, by its MAC address; "" is the guest's only one.
func (c *Cards) Name(card int) string {
	if len(c.all) == 1 {
		return ""
	}
	return c.all[card].Pair.Network.HardwareAddr().String()
}

// ByMAC is the card with a MAC address; "" stands for the guest's only one.
func (c *Cards) ByMAC(mac string) (*Network, error) {
	if len(c.all) == 1 && mac == "" {
		return c.all[0], nil
	}
	want, err := net.ParseMAC(mac)
	pair := c.all[0].Pair.Name
	var macs []string
	for _, w := range c.all {
		own := w.Pair.Network.HardwareAddr()
		if err == nil && bytes.Equal(want, own) {
			return w, nil
		}
		macs = append(macs, own.String())
	}
	all := strings.Join(macs, ", ")
	if mac == "" {
		return nil, fmt.Errorf("VM %s has several network cards, and one can be recorded at a time: name it by its MAC address (%s)", pair, all)
	}
	return nil, fmt.Errorf("VM %s has no network card %q; it has %s", pair, mac, all)
}

// Silences is how many checkpoints were taken since the secondary's guest did not say on a card what the primary's said there.
// It is known of guests with several cards only.
func (c *Cards) Silences(card int) uint64 {
	if j, ok := c.data.(*joint); ok {
		return j.silencesOf(card)
	}
	return 0
}

// do calls fn for each card, whatever becomes of the others.
func (c *Cards) do(fn func(*Network) error) error {
	var errs []error
	for _, w := range c.all {
		errs = append(errs, fn(w))
	}
	return errors.Join(errs...)
}

// Open opens the paths as on says for each card's number and the tap that the configuration names: on which tap, "" for none, and
// whether that is a running guest's. nil stands for the configuration's taps. The caller is alone.
func (c *Cards) Open(on func(card int, own string) (tap string, running bool)) error {
	for i, w := range c.all {
		tap, running := w.Pair.Network.Tap, false
		if on != nil {
			tap, running = on(i, tap)
		}
		if tap == "" {
			continue
		}
		if err := w.Open(tap, running); err != nil {
			for _, w := range c.all[:i] {
				err = errors.Join(err, w.Close(), w.Detach())
			}
			return err
		}
	}
	return nil
}

// UseOwn changes to the taps that the configuration names, where another one is used.
func (c *Cards) UseOwn() error {
	return c.do(func(w *Network) error { return w.Use(w.Pair.Network.Tap, false) })
}

// UseForeign changes to the taps of a running guest, of all cards or of none.
func (c *Cards) UseForeign(taps []string) error {
	for i, w := range c.all {
		if err := w.Use(taps[i], true); err != nil {
			for _, w := range c.all[:i] {
				err = errors.Join(err, w.Use(w.Pair.Network.Tap, false))
			}
			return err
		}
	}
	return nil
}

// Join has the guest's taps wait on their bridges for the hand-over, and says whether all have waited long enough.
func (c *Cards) Join() (ready bool, err error) {
	ready = true
	err = c.do(func(w *Network) error {
		yes, err := w.Join()
		ready = ready && yes
		return err
	})
	return ready, err
}

// Look says what is wrong with the paths on this host.
func (c *Cards) Look() error { return c.do((*Network).Look) }

// HandOver gives the guest its networks without colod.
func (c *Cards) HandOver() error { return c.do((*Network).HandOver) }

// SetMode changes what the kernel does with the guest's frames.
func (c *Cards) SetMode(m proxy.Mode) error {
	return c.do(func(w *Network) error { return w.SetMode(m) })
}

// Detach leaves the paths as they are; Remove takes them out.
func (c *Cards) Detach() error { return c.do((*Network).Detach) }
func (c *Cards) Remove() error { return c.do((*Network).Remove) }
