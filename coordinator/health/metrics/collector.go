package metrics

import (
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"colod/coordinator/api"
	"colod/internal/util/loghist"
)

// This file turns snapshots of a host and its VMs into metrics, and serves them to Prometheus.

// Source takes a snapshot; it is called for each scrape.
type Source func() Snapshot

// collector turns snapshots into Prometheus' metrics.
type collector struct {
	source Source
	states []string
	desc   map[string]*prometheus.Desc
}

// maxReasons limits the number of values of a reason label. The data path has a dozen reasons.
// Those beyond the limit are counted together as "other".
const maxReasons = 64

// maxLabel bounds the length of a label's value, bytes.
const maxLabel = 256

// NewRegistry makes a registry with colod's own metrics, those of the Go runtime and those of the
// process. states are the names of all states in which a VM can be on a host.
func NewRegistry(source Source, states []string) *prometheus.Registry {
	c := &collector{source: source, states: states, desc: map[string]*prometheus.Desc{}}
	for _, f := range families {
		c.desc[f.Name] = prometheus.NewDesc(f.Name, f.Help, f.Labels, nil)
	}
	r := prometheus.NewRegistry()
	r.MustRegister(c, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return r
}

// Handler serves a registry. Two scrapes may run at a time; more get 503.
func Handler(r *prometheus.Registry) http.Handler {
	return promhttp.HandlerFor(r, promhttp.HandlerOpts{MaxRequestsInFlight: 2, Timeout: 10 * time.Second})
}

func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, f := range families {
		ch <- c.desc[f.Name]
	}
}

// sink writes the metrics of one family. prefix has the values of their first labels.
type sink struct {
	c      *collector
	ch     chan<- prometheus.Metric
	desc   *prometheus.Desc
	prefix []string
}

func (s sink) labels(more []string) []string {
	all := append(slices.Clone(s.prefix), more...)
	for i, l := range all {
		all[i] = label(l)
	}
	return all
}

func (s sink) gauge(v float64, labels ...string) {
	s.ch <- prometheus.MustNewConstMetric(s.desc, prometheus.GaugeValue, v, s.labels(labels)...)
}

func (s sink) count(v uint64, labels ...string) {
	s.ch <- prometheus.MustNewConstMetric(s.desc, prometheus.CounterValue, float64(v), s.labels(labels)...)
}

func (s sink) flag(v bool, labels ...string) {
	n := 0.0
	if v {
		n = 1
	}
	s.gauge(n, labels...)
}

func (s sink) at(t time.Time, labels ...string) {
	if !t.IsZero() {
		s.gauge(float64(t.UnixNano())/1e9, labels...)
	}
}

func (s sink) hist(h *loghist.Hist, labels ...string) {
	if h == nil {
		h = new(loghist.Hist)
	}
	buckets := make(map[float64]uint64)
	for i, n := range h.Cumulative() {
		buckets[bounds[i]] = n
	}
	s.ch <- prometheus.MustNewConstHistogram(s.desc, h.Total, h.Sum.Seconds(), buckets, s.labels(labels)...)
}

var bounds = loghist.Octaves()

// reasons writes one counter per reason. Reasons that get the same label are added up.
func (s sink) reasons(by map[string]uint64) {
	sum := map[string]uint64{}
	for _, r := range slices.Sorted(maps.Keys(by)) {
		l := label(r)
		if _, known := sum[l]; !known && len(sum) >= maxReasons {
			l = "other"
		}
		sum[l] += by[r]
	}
	for _, r := range slices.Sorted(maps.Keys(sum)) {
		s.count(sum[r], r)
	}
}

// label makes a valid label value of any string.
func label(s string) string {
	s = strings.ToValidUTF8(s, "\uFFFD")
	if len(s) <= maxLabel {
		return s
	}
	cut := maxLabel
	for !utf8.RuneStart(s[cut]) {
		cut--
	}
	return s[:cut]
}

func (c *collector) Collect(ch chan<- prometheus.Metric) {
	n := c.source()
	for _, f := range families {
		f.tell(sink{c: c, ch: ch, desc: c.desc[f.Name]}, &n)
	}
}

// micros writes a duration that is given in microseconds as a gauge in seconds. It writes nothing
// for 0, which means unknown.
func (s sink) micros(us float64) {
	if us > 0 {
		s.gauge(us / 1e6)
	}
}

// peers, paths and vms make a family's function from one that writes the metrics of a single
// other host, network path or VM. Its name becomes the first label.
func peers(tell func(sink, *api.Peer)) func(sink, *Snapshot) {
	return func(s sink, n *Snapshot) {
		for i := range n.Peers {
			s.prefix = []string{n.Peers[i].Node}
			tell(s, &n.Peers[i])
		}
	}
}

func paths(tell func(sink, *api.PeerPath)) func(sink, *Snapshot) {
	return peers(func(s sink, p *api.Peer) {
		for i := range p.Paths {
			s.prefix = []string{p.Node, strconv.Itoa(p.Paths[i].Path)}
			tell(s, &p.Paths[i])
		}
	})
}

func vms(tell func(sink, *VM)) func(sink, *Snapshot) {
	return func(s sink, n *Snapshot) {
		for i := range n.VMs {
			s.prefix = []string{n.VMs[i].Status.Pair}
			tell(s, &n.VMs[i])
		}
	}
}

// cards makes the function of a family with one counter per network card.
func cards(count func(*Card) uint64) func(sink, *Snapshot) {
	return vms(func(s sink, p *VM) {
		for i := range p.Cards {
			s.count(count(&p.Cards[i]), p.Cards[i].MAC)
		}
	})
}

// tolerances makes the function of a family with one counter per tolerance rule.
func tolerances(count func(*api.ToleranceUses) uint64) func(sink, *Snapshot) {
	return vms(func(s sink, p *VM) {
		by := map[string]uint64{}
		for i := range p.Reports.Tolerances {
			t := &p.Reports.Tolerances[i]
			by[t.Name] = count(t)
		}
		s.reasons(by)
	})
}
