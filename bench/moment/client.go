package moment

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"time"

	"colod/coordinator/api"
	"colod/internal/lab"
	"colod/internal/lab/workload/guest"
	"colod/internal/lab/workload/image"
)

const (
	clients = 4
	every   = 20 * time.Millisecond // on average
)

// request is one of a client. It is sent late if the answer to the one before is.
type request struct{ due, sent, answered time.Time }

// ask has all clients ask the guest for a time.
func ask(l *lab.Lab, each time.Duration) ([]request, error) {
	var mu sync.Mutex
	var all []request
	var errs error
	var wg sync.WaitGroup
	for range clients {
		var conn net.Conn
		err := l.In(lab.Client, func() (err error) {
			conn, err = net.DialTimeout("tcp", net.JoinHostPort(image.GuestIPv4, strconv.Itoa(guest.PortEcho)), 10*time.Second)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("connect to the guest: %w", err)
		}
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(each + 30*time.Second))
		wg.Go(func() {
			own, err := talk(conn, time.Now().Add(each))
			mu.Lock()
			defer mu.Unlock()
			all, errs = append(all, own...), errors.Join(errs, err)
		})
	}
	wg.Wait()
	return all, errs
}

// talk asks over one connection until a time, at least once.
func talk(conn net.Conn, until time.Time) (all []request, err error) {
	b := []byte{0}
	for due := time.Now(); len(all) == 0 || due.Before(until); due = due.Add(every/2 + rand.N(every)) {
		time.Sleep(time.Until(due))
		q := request{due: due, sent: time.Now()}
		if _, err = conn.Write(b); err == nil {
			_, err = io.ReadFull(conn, b)
		}
		if err != nil {
			return all, fmt.Errorf("request %d: %w", len(all), err)
		}
		q.answered = time.Now()
		all = append(all, q)
	}
	return all, nil
}

// open is how many requests had no answer when a checkpoint began, and waited for its end.
func open(all []request, c api.CheckpointRecord) (n int) {
	for _, q := range all {
		if q.sent.Before(c.Time) && q.answered.After(end(c)) {
			n++
		}
	}
	return n
}

// end is when output could leave again.
func end(c api.CheckpointRecord) time.Time {
	return c.Time.Add(time.Duration((c.RequestMS + c.TransferMS + c.LoadMS) * float64(time.Millisecond)))
}

// resumed is how long the first request that was due after a checkpoint's end took; 0: there was
// none.
func resumed(all []request, c api.CheckpointRecord) time.Duration {
	var first request
	for _, q := range all {
		if q.due.After(end(c)) && (first.due.IsZero() || q.due.Before(first.due)) {
			first = q
		}
	}
	return first.answered.Sub(first.due)
}
