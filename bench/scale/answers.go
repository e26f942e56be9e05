package scale

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"sync"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/internal/lab"
	"colod/internal/workload/guest"
)

const (
	equalPath     = "/static/16"
	differingPath = "/random?bytes=16"
	answerLimit   = time.Minute
	// The round trips that the wire is given, to count how many of them an answer needs.
	nearTrip, farTrip = 2 * time.Millisecond, 12 * time.Millisecond
)

// webClient asks the guest's web server.
type webClient struct {
	*http.Transport
	url string
}

func newWebClient(t *rig.TB, l *lab.Lab, scheme string, port int) webClient {
	c := webClient{&http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return l.DialGuest(ctx, port) },
	}, scheme + "://" + l.GuestIPv4()}
	t.Cleanup(c.CloseIdleConnections)
	return c
}

// time makes n requests, with a rest before each, and returns how long each took, in ms.
func (c webClient) time(ctx context.Context, path string, n int, rest time.Duration) (all []float64, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.url+path, nil)
	if err != nil {
		return nil, err
	}
	for range n {
		time.Sleep(rest)
		began := time.Now()
		resp, err := c.RoundTrip(req)
		if err != nil {
			return nil, err
		}
		_, err = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
		if err != nil || resp.StatusCode != http.StatusOK {
			return nil, errors.Join(fmt.Errorf("GET %s: %s", path, resp.Status), err)
		}
		all = append(all, milliseconds(time.Since(began)))
	}
	return all, nil
}

func answerRows(z sizes) []row {
	return []row{
		{"equal", answersTable, "equal", answerLimit, func(t *rig.TB, s *subject, add addFunc) {
			s.measureAnswers(t, add, equalPath, z.requests)
		}},
		{"differing", answersTable, "differing", answerLimit, func(t *rig.TB, s *subject, add addFunc) {
			s.measureAnswers(t, add, differingPath, z.requests)
		}},
	}
}

func (s *subject) measureAnswers(t *rig.TB, add addFunc, path string, n int) {
	c := newWebClient(t, s.lab, "http", guest.PortHTTP)
	median := func(n int) float64 {
		all, err := c.time(t.Context(), path, n, 5*time.Millisecond)
		t.Must(err)
		return report.Median(all)
	}
	median(n / 5) // an emulated guest is slow until its code is translated
	w, cpu := s.openWindow(t), s.daemonCPU(t)
	add(answerMS, median(n))
	if s.system == native {
		return
	}
	add(daemonMicros, float64((s.daemonCPU(t)-cpu).Microseconds())/float64(n))
	add(checkpointsPer100, float64(100*len(w.close()))/float64(n))

	wire, err := s.lab.DelayWire(t.Context())
	t.Must(err)
	defer func() { t.Must(wire.Close()) }()
	wire.SetRoundTrip(nearTrip)
	near := median(n / 5)
	wire.SetRoundTrip(farTrip)
	add(roundTrips, (median(n/5)-near)/milliseconds(farTrip-nearTrip))
}

// daemonCPU is the processor time that both daemons have used.
func (s *subject) daemonCPU(t *rig.TB) (sum time.Duration) {
	if s.system == native {
		return 0
	}
	for _, node := range lab.Nodes {
		pid, err := s.lab.Daemon(node)
		t.Must(err)
		cpu, err := rig.ProcessCPU(pid)
		t.Must(err)
		sum += cpu.Total
	}
	return sum
}

func tlsRows(z sizes) (rows []row) {
	for _, clients := range []int{1, 10} {
		name, title := fmt.Sprintf("tls-%d", clients), fmt.Sprintf("TLS, %d at once", clients)
		rows = append(rows, row{name, answersTable, title, answerLimit, func(t *rig.TB, s *subject, add addFunc) {
			s.measureTLS(t, add, clients, z.requests/clients)
		}})
	}
	return rows
}

// measureTLS lets some clients make so many connections each, with one request in each connection.
func (s *subject) measureTLS(t *rig.TB, add addFunc, clients, each int) {
	pem, err := os.ReadFile(s.lab.CACert())
	t.Must(err)
	c := newWebClient(t, s.lab, "https", guest.PortHTTPS)
	c.DisableKeepAlives, c.TLSClientConfig = true, &tls.Config{RootCAs: x509.NewCertPool()}
	c.TLSClientConfig.RootCAs.AppendCertsFromPEM(pem)
	_, err = c.time(t.Context(), equalPath, 3, 0)
	t.Must(err)

	w, cpu := s.openWindow(t), s.daemonCPU(t)
	times, errs := make([][]float64, clients), make([]error, clients)
	var asking sync.WaitGroup
	for i := range clients {
		asking.Go(func() { times[i], errs[i] = c.time(t.Context(), equalPath, each, 0) })
	}
	asking.Wait()
	t.Must(errors.Join(errs...))
	all := slices.Concat(times...)
	add(answerMS, report.Median(all))
	add(daemonMicros, float64((s.daemonCPU(t)-cpu).Microseconds())/float64(len(all)))
	add(checkpointsPer100, float64(100*len(w.close()))/float64(len(all)))
}
