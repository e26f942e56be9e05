package datapath

import (
	"cmp"
	"slices"
	"time"

	"colod/bench/report"
	"colod/internal/frame"
	"colod/proxy/afpacket"
)

// place is where the kernel stamps a frame: a device of the host, and the direction.
type place struct {
	device string
	out    bool
}

// way is what a request and its answer pass in lockstep, in order. Each place has the name of the step that ends there.
var way = []struct {
	place
	step string
}{
	{place{"lan", false}, ""},
	{place{"rep", true}, "step 1: proxy A wakes and mirrors the request"},
	{place{"tapb", true}, "step 2: proxy B wakes, logs it and gives it to its guest"},
	{place{"tapb", false}, "step 3: guest B answers"},
	{place{"rep", false}, "step 4: proxy B wakes and describes the answer"},
	{place{"lan", true}, "step 5: proxy A wakes, compares and releases it"},
}

// stamp is a frame with payload at a place.
type stamp struct {
	place
	at int64 // ns
}

// steps follows the requests of a load through the pair, and returns the median of each step of the way, in us. Stamping costs time, so
// no other figure is taken from this load.
func (p *Pair) steps(kind string, each time.Duration) ([]float64, error) {
	sockets := map[string]*afpacket.RX{}
	for _, w := range way {
		if sockets[w.device] == nil {
			p.host.Must(func() (err error) {
				sockets[w.device], err = afpacket.OpenRX(w.device, afpacket.Options{})
				return err
			})
			defer sockets[w.device].Close()
		}
	}
	if _, err := p.Load(kind, each); err != nil {
		return nil, err
	}
	// The frames have waited in the sockets, so that no reader took a processor.
	var all []stamp
	bufs, meta := [][]byte{make([]byte, afpacket.BufSize)}, make([]afpacket.Meta, 1)
	for device, rx := range sockets {
		for {
			n, err := rx.Recv(bufs, meta)
			p.t.Must(err)
			if n == 0 {
				break
			}
			var f frame.Parsed
			if frame.Parse(bufs[0][:meta[0].Len], &f); (f.Kind == frame.KindTCP || f.Kind == frame.KindUDP) && f.Len() > 0 {
				all = append(all, stamp{place{device, meta[0].Outgoing}, meta[0].KTime})
			}
		}
	}
	slices.SortFunc(all, func(a, b stamp) int { return cmp.Compare(a.at, b.at) })
	return follow(all), nil
}

// follow finds the way of each request in stamps that are in order, and returns the median of each step, in us; nil: no request went the whole
// way. The link also carries other records. So of several stamps at a place, the last one before the next place counts.
func follow(all []stamp) (medians []float64) {
	times := make([][]float64, len(way)-1)
	var at []int64 // of the request under way, at the places that it has passed
	for _, s := range all {
		switch n := len(at); {
		case s.place == way[0].place:
			at = append(at[:0], s.at)
		case n > 0 && s.place == way[n-1].place:
			at[n-1] = s.at
		case n > 0 && s.place == way[n].place:
			at = append(at, s.at)
		}
		if len(at) == len(way) {
			for i := range times {
				times[i] = append(times[i], float64(at[i+1]-at[i])/1e3)
			}
			at = at[:0]
		}
	}
	for _, t := range times {
		if len(t) > 0 {
			medians = append(medians, report.Median(t))
		}
	}
	return medians
}
