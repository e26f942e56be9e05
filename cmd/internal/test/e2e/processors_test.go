package e2e

import (
	"bufio"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/image"
)

// service is a way to use a VM over some connections at once. Threads on several processors take
// turns in another order in each copy of the VM, which is seen where an answer depends on what
// other connections asked before.
type service struct {
	name string
	open func(t *testing.T, l *lab.Lab, connection int) (ask func() error)
}

// connections that use a service at once.
const connections = 8

var (
	labServices = []service{
		{"HTTP, the same page", page("http", "/static/1k")},
		{"HTTP, one counter for all", page("http", "/counter")},
		{"redis, a number for each connection", redis(func(i int) string { return fmt.Sprintf("INCR number:%d\r\n", i) })},
		{"redis, one number for all", redis(func(int) string { return "INCR number\r\n" })},
	}
	debianServices = []service{
		{"nginx, the same page", page("https", "/numbers")},
		{"PostgreSQL, a row for each connection", query("update rows set n = n + 1 where id = %d returning n")},
		{"PostgreSQL, one sequence for all", query("select nextval('numbers') where %d >= 0")},
	}
)

// processors counts what several processors cost a Debian with nginx and PostgreSQL; TestSizes does
// so for the lab's VM.
func processors(t *testing.T) {
	for _, smp := range []int{1, 2, 4} {
		t.Run(fmt.Sprintf("smp=%d", smp), func(t *testing.T) {
			vm := importedVM(t, "lockstep", "virtio", smp)
			const tables = "create sequence numbers; create table rows as select generate_series(0, 7) as id, 0 as n"
			if _, err := database(t, vm.Lab).ExecContext(t.Context(), tables); err != nil {
				t.Fatal(err)
			}
			for _, s := range debianServices {
				s.count(t, vm.Lab, smp)
			}
		})
	}
}

// count asks a service over all connections, and reports what that has cost.
func (s service) count(t *testing.T, l *lab.Lab, smp int) {
	t.Helper()
	asks := make([]func() error, connections)
	for i := range asks {
		asks[i] = s.open(t, l, i)
		if err := asks[i](); err != nil { // a new connection may cost a checkpoint of its own
			t.Fatalf("%s: %v", s.name, err)
		}
	}
	if err := l.AwaitState(t.Context(), "protected"); err != nil {
		t.Fatal(err)
	}
	answers := int64(rounds(200, 4000))
	before := status(t, l)
	var wg sync.WaitGroup
	var left atomic.Int64
	left.Store(answers)
	errs := make(chan error, connections)
	for _, ask := range asks {
		wg.Go(func() {
			for left.Add(-1) >= 0 {
				if err := ask(); err != nil {
					errs <- err
					return
				}
			}
		})
	}
	wg.Wait()
	close(errs)
	for err := range errs {
		t.Errorf("%s: %v", s.name, err)
	}
	now := status(t, l)
	why := grown(before.Divergences.ByReason, now.Divergences.ByReason)
	checkpoints := 1000 * float64(now.Checkpoints.Count-before.Checkpoints.Count) / float64(answers)
	t.Logf("%d processors, %s: %.1f checkpoints for 1,000 answers, divergences %v", smp, s.name, checkpoints, why)
	record(t, map[string]any{"smp": smp, "service": s.name, "answers": answers, "checkpoints_per_1000": checkpoints, "by_reason": why})
}

// page gets a page over a connection that stays open.
func page(scheme, path string) func(*testing.T, *lab.Lab, int) func() error {
	return func(t *testing.T, l *lab.Lab, _ int) func() error {
		c := http.Client{Transport: &http.Transport{
			DialContext: (&clientDialer{l: l}).DialContext, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // the visitors check it
		}}
		t.Cleanup(c.CloseIdleConnections)
		return func() error {
			resp, err := c.Get(scheme + "://" + image.IPv4 + path)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
				return fmt.Errorf("%s, %v", resp.Status, err)
			}
			return nil
		}
	}
}

// redis sends each connection's command.
func redis(command func(connection int) string) func(*testing.T, *lab.Lab, int) func() error {
	return func(t *testing.T, l *lab.Lab, connection int) func() error {
		c, err := (&clientDialer{l: l}).Dial("tcp", net.JoinHostPort(image.IPv4, "6379"))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		answers := bufio.NewReader(c)
		return func() error {
			if _, err := io.WriteString(c, command(connection)); err != nil {
				return err
			}
			answer, err := answers.ReadString('\n')
			if err == nil && answer[0] != ':' {
				err = fmt.Errorf("redis answers %q", answer)
			}
			return err
		}
	}
}

// query asks the database, with the connection's number in the query.
func query(text string) func(*testing.T, *lab.Lab, int) func() error {
	return func(t *testing.T, l *lab.Lab, connection int) func() error {
		conn, err := database(t, l).Conn(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		return func() error {
			var n int64
			return conn.QueryRowContext(context.Background(), fmt.Sprintf(text, connection)).Scan(&n)
		}
	}
}
