package scale

import (
	"bufio"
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
	"colod/deploy/lab"
	"colod/deploy/lab/workload/guest"
	"colod/internal/util/bounded"
)

// This file measures how long the VM's servers take to respond: web, redis and TLS. A row is one
// measurement (scale.go), and a subject is the VM under test (subject.go). The wire is the network
// between the hosts.

const (
	equalPath      = "/static/16"
	differingPath  = "/random?bytes=16"
	differingTitle = "differing"
	fourDisksTitle = "differing, 4 disks"
	answerLimit    = time.Minute
	// The round trips that the wire is given, to count how many of them an answer needs. The hosts
	// work while a message travels, so a trip that is shorter than their work would be hidden.
	nearTrip, farTrip = 20 * time.Millisecond, 40 * time.Millisecond
)

// webClient asks the VM's web server.
type webClient struct {
	*http.Transport
	url string
}

func newWebClient(t *rig.TB, l *lab.Lab, scheme string, port int) webClient {
	c := webClient{&http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return l.DialVM(ctx, port) },
	}, scheme + "://" + l.IPv4OfVM()}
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
		{"differing", answersTable, differingTitle, answerLimit, func(t *rig.TB, s *subject, add addFunc) {
			s.measureAnswers(t, add, differingPath, z.requests)
		}},
	}
}

// measureMedian returns the median time of n requests of one client, in ms.
func (c webClient) measureMedian(t *rig.TB, path string, n int) float64 {
	all, err := c.time(t.Context(), path, n, 5*time.Millisecond)
	t.Must(err)
	return report.Median(all)
}

// timeAnswers records what n answers cost, and returns the client that has asked for them.
func (s *subject) timeAnswers(t *rig.TB, add addFunc, path string, n int) webClient {
	c := newWebClient(t, s.lab, "http", guest.PortHTTP)
	c.measureMedian(t, path, n/5) // an emulated VM is slow until its code is translated
	finish := s.watchAnswers(t, add)
	add(answerMS, c.measureMedian(t, path, n))
	finish(n)
	return c
}

// measureAnswers also counts the round trips that an answer needs under colod.
func (s *subject) measureAnswers(t *rig.TB, add addFunc, path string, n int) {
	c := s.timeAnswers(t, add, path, n)
	if !s.system.isColod() {
		return
	}
	median := func(n int) float64 { return c.measureMedian(t, path, n) }
	wire, err := s.lab.DelayWire(t.Context())
	t.Must(err)
	defer func() { t.Must(wire.Close()) }()
	wire.SetRoundTrip(farTrip)
	median(n / 10) // the comparison timeout grows with the checkpoints, and must cover the far trip
	add(roundTrips, countRoundTrips(n/5, func(trip time.Duration) float64 {
		wire.SetRoundTrip(trip)
		t.Must(bounded.Sleep(t.Context(), farTrip)) // the last checkpoint ends
		return median(1)
	}))
	wire.SetRoundTrip(0)
	median(n / 5) // the next row gets the usual timeout
}

// countRoundTrips returns by how many trips an answer's time grows with the wire's round trip. The
// near and the far one take turns, so that a change of the machine's speed affects both.
func countRoundTrips(pairs int, timeAnswer func(trip time.Duration) (ms float64)) float64 {
	var counts []float64
	for range pairs {
		near := timeAnswer(nearTrip)
		counts = append(counts, (timeAnswer(farTrip)-near)/milliseconds(farTrip-nearTrip))
	}
	return report.Median(counts)
}

// watchAnswers returns a function that records what so many answers have cost since the call.
func (s *subject) watchAnswers(t *rig.TB, add addFunc) (finish func(answers int)) {
	w := s.openWindow(t)
	began := time.Now()
	primary, both := s.readDaemonCPU(t)
	return func(answers int) {
		n, took := float64(answers), time.Since(began)
		if primaryNow, bothNow := s.readDaemonCPU(t); s.system.isColod() {
			add(daemonMicros, float64((bothNow-both).Microseconds())/n)
			add(primaryMicros, float64((primaryNow-primary).Microseconds())/n)
		}
		if s.system != native {
			pauses := w.close()
			add(checkpointsPer100, float64(100*len(pauses))/n)
			add(pausedShare, computeShare(pauses, took))
			add(answerRate, n/(took+w.timeCheckpoint()).Seconds())
		}
	}
}

// readDaemonCPU returns the processor time that the primary's daemon has used, and that of both.
func (s *subject) readDaemonCPU(t *rig.TB) (primary, both time.Duration) {
	if !s.system.isColod() {
		return 0, 0
	}
	st, err := s.lab.Status(t.Context())
	t.Must(err)
	for host, cpu := range s.readDaemons(t) {
		if both += cpu.Total; host == st.Speaker {
			primary = cpu.Total
		}
	}
	return primary, both
}

// readDaemons returns what each host's daemon has used.
func (s *subject) readDaemons(t *rig.TB) map[string]rig.CPU {
	all := map[string]rig.CPU{}
	for _, host := range lab.Hosts {
		pid, err := s.lab.Daemon(host)
		t.Must(err)
		all[host], err = rig.ProcessCPU(pid)
		t.Must(err)
	}
	return all
}

const (
	redisTitle   = "redis"
	counterTitle = "one counter"
	redisPort    = 6379
	redisClients = 8
)

// redisRows keep the daemons busy, so that their idle work counts little. With a key for each
// client the answers are equal. With one for all, they depend on the order in which a copy serves
// the clients.
func redisRows(z sizes) []row {
	return []row{redisRow("redis-answers", redisTitle, redisClients, z), redisRow("one-counter", counterTitle, 1, z)}
}

func redisRow(name, title string, keys int, z sizes) row {
	return row{name, answersTable, title, answerLimit, func(t *rig.TB, s *subject, add addFunc) {
		conns := make([]net.Conn, redisClients)
		for i := range conns {
			conn, err := s.lab.DialVM(t.Context(), redisPort)
			t.Must(err)
			t.Cleanup(func() { conn.Close() })
			t.Must(conn.SetDeadline(time.Now().Add(answerLimit)))
			conns[i] = conn
		}
		ask := func(n int) []float64 {
			return askAtOnce(t, len(conns), func(i int) ([]float64, error) { return increment(conns[i], i%keys, n) })
		}
		ask(z.requests) // an emulated VM is slow until its code is translated
		finish := s.watchAnswers(t, add)
		all := ask(6 * z.requests)
		add(answerMS, report.Median(all))
		finish(len(all))
	}}
}

// increment counts a key up n times, and returns how long each request took, in ms.
func increment(conn net.Conn, key, n int) (all []float64, err error) {
	request, answers := fmt.Appendf(nil, "INCR k%d\r\n", key), bufio.NewReader(conn)
	for range n {
		began := time.Now()
		if _, err := conn.Write(request); err != nil {
			return nil, err
		}
		if answer, err := answers.ReadString('\n'); err != nil || answer[0] != ':' {
			return nil, errors.Join(fmt.Errorf("redis answers INCR with %q", answer), err)
		}
		all = append(all, milliseconds(time.Since(began)))
	}
	return all, nil
}

// askAtOnce runs some clients, and returns the response times of all.
func askAtOnce(t *rig.TB, clients int, ask func(client int) ([]float64, error)) []float64 {
	times, errs := make([][]float64, clients), make([]error, clients)
	var asking sync.WaitGroup
	for i := range clients {
		asking.Go(func() { times[i], errs[i] = ask(i) })
	}
	asking.Wait()
	t.Must(errors.Join(errs...))
	return slices.Concat(times...)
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

	finish := s.watchAnswers(t, add)
	all := askAtOnce(t, clients, func(int) ([]float64, error) { return c.time(t.Context(), equalPath, each, 0) })
	add(answerMS, report.Median(all))
	finish(len(all))
}
