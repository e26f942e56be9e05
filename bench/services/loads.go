package services

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"colod/deploy/lab"
)

// This file lists the servers that the benchmark loads in its Debian VM, and runs their real
// clients through the script clients.sh.

//go:embed clients.sh
var clients string

// load is a service with what its clients do. name is also that of a function in clients.sh.
type load struct {
	name, title string
	clients     int // as in the title
	// paced clients send at a fixed rate, so a better mode shows in their waits and not in their
	// rate.
	paced bool
	// datagrams may be lost, as on any network.
	datagrams bool
}

// loads are all that the benchmark runs. The number of failed SIP calls follows the machine's load,
// because sipp gives up after slow responses.
var loads = []load{
	{name: "https-new", title: "HTTPS, 4 clients, a connection per request", clients: 4},
	{name: "https-kept", title: "HTTPS, 4 connections that are kept", clients: 4},
	{name: "postgresql", title: "PostgreSQL, 8 writers that share 4 rows", clients: 8},
	{name: "postgresql-apart", title: "PostgreSQL, 8 writers of different rows", clients: 8},
	{name: "mariadb", title: "MariaDB, 4 readers and writers", clients: 4},
	{name: "mqtt", title: "MQTT, QoS 2, 40 messages per second", paced: true},
	{name: "smb", title: "SMB, overwriting files of 64 KiB", clients: 1},
	{name: "nfs", title: "NFS 3, writing and reading files of 64 KiB", clients: 1},
	{name: "sip", title: "SIP, 10 calls per second", paced: true, datagrams: true},
	{name: "modbus", title: "Modbus/TCP, writing and reading a register", clients: 1},
	{name: "wireguard", title: "WireGuard, 10 pings per second", paced: true, datagrams: true},
}

// listClients returns the numbers of clients that are measured: one and many, unless the load is
// paced.
func (l load) listClients() []int {
	if l.paced {
		return []int{l.clients}
	}
	return []int{1, max(l.clients, 4)}
}

// countClients returns the usual number of clients of the load with this name.
func countClients(name string) int {
	return loads[slices.IndexFunc(loads, func(l load) bool { return l.name == name })].clients
}

// outcome is what the clients of a load have seen.
type outcome struct {
	waits []float64     // of the operations that went right, in ms
	bad   []string      // why the others did not
	setup time.Duration // before the first operation
}

// computeRate returns the operations per second of a run of this length, without its setup.
func (o outcome) computeRate(length time.Duration) float64 {
	return float64(len(o.waits)) / (length - o.setup).Seconds()
}

var errNoOperation = errors.New("no operation went right")

// parseOutcome reads the lines of clients.sh.
func parseOutcome(text string) (o outcome, err error) {
	for line := range strings.Lines(text) {
		switch verdict, rest, _ := strings.Cut(strings.TrimSpace(line), " "); verdict {
		case "ok", "setup":
			ms, err := strconv.ParseFloat(rest, 64)
			if err != nil {
				return o, fmt.Errorf("a client's time: %w", err)
			}
			if verdict == "ok" {
				o.waits = append(o.waits, ms)
			} else {
				o.setup = time.Duration(ms * float64(time.Millisecond))
			}
		case "bad":
			o.bad = append(o.bad, rest)
		default:
			return o, fmt.Errorf("a client says %q", line)
		}
	}
	if len(o.waits) == 0 {
		return o, fmt.Errorf("%w: %q", errNoOperation, o.bad[:min(len(o.bad), 3)])
	}
	return o, nil
}

// runClients runs a load for whole seconds on the lab's client host. root has the clients' files.
func runClients(ctx context.Context, l *lab.Lab, root, name string, count int, length time.Duration) (outcome, error) {
	ctx, cancel := context.WithTimeout(ctx, length+2*time.Minute)
	defer cancel()
	cmd := l.Command(ctx, lab.Client, "unshare", "--mount", "chroot", root, "env", "TMPDIR=/tmp", "HOME=/root", "PATH=/usr/sbin:/usr/bin", "bash", "-c", clients, "clients.sh",
		name, strconv.Itoa(int(length.Seconds())), l.IPv4OfVM(), strconv.Itoa(count))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	var o outcome
	if err == nil {
		o, err = parseOutcome(string(out))
	}
	if err != nil {
		return o, fmt.Errorf("clients of %s: %w: %.500s", name, err, stderr.String())
	}
	return o, nil
}
