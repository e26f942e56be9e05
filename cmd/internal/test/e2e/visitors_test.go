package e2e

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lib/pq"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/image"
)

// visitors use an ordinary VM's web server, on each of its network cards, and its database over one
// connection each, and check every answer. Others come to the web server anew all the time.
type visitors struct {
	kinds  []*visitor
	last   atomic.Int64 // number in the database that was answered last
	first  int64        // that was there before
	cancel context.CancelFunc
	failed chan error
}

// visitor is one of them.
type visitor struct {
	what string
	got  atomic.Int64 // right answers
}

// clientDialer opens connections on the lab's client host.
type clientDialer struct {
	l     *lab.Lab
	dials atomic.Int64
}

func (d *clientDialer) DialContext(ctx context.Context, network, address string) (c net.Conn, err error) {
	d.dials.Add(1)
	err = d.l.In(lab.Client, func() (err error) {
		c, err = (&net.Dialer{}).DialContext(ctx, network, address)
		return err
	})
	return c, err
}

func (d *clientDialer) Dial(network, address string) (net.Conn, error) {
	return d.DialContext(context.Background(), network, address)
}

func (d *clientDialer) DialTimeout(network, address string, limit time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), limit)
	defer cancel()
	return d.DialContext(ctx, network, address)
}

// numbers is the page that deploy/test/disk.sh has made.
var numbers = func() []byte {
	var b bytes.Buffer
	for i := range 20000 {
		fmt.Fprintln(&b, i+1)
	}
	return b.Bytes()
}()

// database is that of the VM, which starts later than the web server.
func database(t *testing.T, l *lab.Lab) *sql.DB {
	t.Helper()
	to, err := pq.NewConnector(fmt.Sprintf("host=%s user=postgres dbname=postgres sslmode=disable connect_timeout=60", image.IPv4))
	if err != nil {
		t.Fatal(err)
	}
	to.Dialer(&clientDialer{l: l})
	db := sql.OpenDB(to)
	t.Cleanup(func() { db.Close() })
	for start := time.Now(); ; time.Sleep(500 * time.Millisecond) {
		if err := db.PingContext(t.Context()); err == nil {
			return db
		} else if time.Since(start) > 3*time.Minute {
			t.Fatalf("the database does not answer: %v", err)
		}
	}
}

// visit begins with both services answering. The web server is visited at each of the addresses.
func visit(t *testing.T, l *lab.Lab, cert string, addresses ...string) *visitors {
	t.Helper()
	pem, err := os.ReadFile(cert)
	if err != nil {
		t.Fatal(err)
	}
	trusted := x509.NewCertPool()
	if !trusted.AppendCertsFromPEM(pem) {
		t.Fatalf("%s holds no certificate", cert)
	}
	ctx, cancel := context.WithCancel(t.Context())
	v := &visitors{cancel: cancel, failed: make(chan error, 2+len(addresses))}
	browser := func(keep bool) (*http.Client, *clientDialer) {
		d := &clientDialer{l: l}
		return &http.Client{Timeout: time.Minute, Transport: &http.Transport{
			DialContext: d.DialContext, TLSClientConfig: &tls.Config{RootCAs: trusted}, DisableKeepAlives: !keep,
		}}, d
	}
	// page gets a page; last says that the server ends the connection behind it, as nginx does
	// after 1000.
	page := func(c *http.Client, address string) (last bool, err error) {
		resp, err := c.Get("https://" + address + "/numbers")
		if err != nil {
			return false, err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err == nil && (resp.StatusCode != http.StatusOK || !bytes.Equal(body, numbers)) {
			err = fmt.Errorf("%s with %d bytes, which are not the page's", resp.Status, len(body))
		}
		return resp.Close, err
	}
	run := func(what string, every time.Duration, once func() error) {
		one := &visitor{what: what}
		v.kinds = append(v.kinds, one)
		go func() {
			for tick := time.NewTicker(every); ; {
				if err := once(); err != nil {
					v.failed <- fmt.Errorf("%s: %w", what, err)
					return
				}
				one.got.Add(1)
				select {
				case <-ctx.Done():
					v.failed <- nil
					return
				case <-tick.C:
				}
			}
		}()
	}
	db := database(t, l)
	conn, err := db.Conn(ctx) // database/sql would hide that a connection broke
	if err != nil {
		t.Fatal(err)
	}
	var n int64
	if _, err = conn.ExecContext(ctx, "create table if not exists visits as select 0::bigint as n"); err == nil {
		err = conn.QueryRowContext(ctx, "select n from visits").Scan(&n)
	}
	if err != nil {
		t.Fatalf("database: %v", err)
	}
	v.first = n
	v.last.Store(n)
	run("transactions", 100*time.Millisecond, func() error {
		var n int64
		if err := conn.QueryRowContext(context.Background(), "update visits set n = n + 1 returning n").Scan(&n); err != nil {
			return err
		}
		if want := v.last.Load() + 1; n != want {
			return fmt.Errorf("it counts %d, want %d", n, want)
		}
		v.last.Store(n)
		return nil
	})

	for _, address := range addresses {
		steady, dialer := browser(true)
		wanted := int64(1)
		run("pages of "+address+" on one connection", 300*time.Millisecond, func() error {
			last, err := page(steady, address)
			if n := dialer.dials.Load(); err == nil && n != wanted {
				err = fmt.Errorf("the connection broke: %d were made, and the server asked for %d", n, wanted)
			}
			if last {
				wanted++
			}
			return err
		})
	}
	newcomer, _ := browser(false)
	run("pages on new connections", time.Second, func() error { _, err := page(newcomer, addresses[0]); return err })
	v.goOn(t, "at first")
	return v
}

// goOn returns when each visitor has got two more answers: the first may have been on its way
// before.
func (v *visitors) goOn(t *testing.T, when string) {
	t.Helper()
	want := make([]int64, len(v.kinds))
	for i, one := range v.kinds {
		want[i] = one.got.Load() + 2
	}
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		missing := false
		for i, one := range v.kinds {
			missing = missing || one.got.Load() < want[i]
		}
		if !missing {
			t.Logf("%s the visitors go on after %.1f s: %s", when, time.Since(start).Seconds(), v)
			return
		}
		select {
		case err := <-v.failed:
			t.Fatalf("%s: %v", when, err)
		default:
		}
		if time.Since(start) > 2*time.Minute {
			t.Fatalf("%s the visitors get no answers: %s", when, v)
		}
	}
}

func (v *visitors) String() string {
	var all []string
	for _, one := range v.kinds {
		all = append(all, fmt.Sprintf("%d %s", one.got.Load(), one.what))
	}
	return strings.Join(all, ", ")
}

// leave ends the visits, all of which must have been well to the end.
func (v *visitors) leave(t *testing.T) {
	t.Helper()
	v.cancel()
	var errs []error
	for range v.kinds {
		errs = append(errs, <-v.failed)
	}
	if err := errors.Join(errs...); err != nil {
		t.Fatal(strings.ReplaceAll(err.Error(), "\n", "; "))
	}
}
