// Package systemd has the daemon's communication with systemd: notifications, the watchdog's
// interval, and questions about a shutdown.
package systemd

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"golang.org/x/sys/unix"
)

// How long a notification may wait for room in systemd's socket. STATUS= lines wait only briefly,
// because drivers send them in the middle of their work, and only people read them. The other
// notifications decide whether systemd ends colod.
const (
	notifyTimeout = time.Second
	statusTimeout = 10 * time.Millisecond
)

// Notify passes a state on to systemd, if systemd runs colod.
func Notify(state string) {
	_ = sdNotify(state) // not being run by systemd is no error
}

// sdNotify is sd_notify(3) with a timeout, so that a service manager that does not read, such as a
// frozen one, cannot block the caller.
func sdNotify(state string) error {
	addr := os.Getenv("NOTIFY_SOCKET")
	if addr == "" {
		return nil
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: addr, Net: "unixgram"})
	if err != nil {
		return err
	}
	defer conn.Close()
	limit := notifyTimeout
	if strings.HasPrefix(state, "STATUS=") {
		limit = statusTimeout
	}
	if err := conn.SetWriteDeadline(time.Now().Add(limit)); err != nil {
		return err
	}
	_, err = conn.Write([]byte(state))
	return err
}

// WatchdogInterval returns how often to feed systemd's watchdog, or 0 if the watchdog is off. It is
// a sixth of the watchdog's limit, so that a few feedings may be left out.
func WatchdogInterval() time.Duration {
	d, err := daemon.SdWatchdogEnabled(false)
	if err != nil || d <= 0 {
		return 0
	}
	return d / 6
}

// systemctlTimeout bounds a question to systemd.
const systemctlTimeout = 5 * time.Second

// HostEnds reports whether systemd is shutting the host down, or taking it into rescue mode. A
// service that is stopped then is not merely being restarted. Root needs no D-Bus for this
// question.
func HostEnds(ctx context.Context) bool {
	// After the services have ended, or at once with reboot --force, systemd replaces itself by a
	// program that ends all processes. That program does not listen for notifications.
	if err := sdNotify(daemon.SdNotifyStopping); errors.Is(err, unix.ECONNREFUSED) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	// The error is ignored, because the exit status is 0 only for the state "running".
	state, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output()
	return hostEndsIn(strings.TrimSpace(string(state)))
}

// hostEndsIn interprets the output of systemctl is-system-running (systemctl(1)). The state changes
// as soon as shutdown.target or rescue.target is queued, so it is known before the first service is
// stopped.
func hostEndsIn(state string) bool { return state == "stopping" || state == "maintenance" }

// StopTime returns how long systemd waits for a unit to stop.
func StopTime(ctx context.Context, unit string) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, systemctlTimeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, "systemctl", "show", "--property=TimeoutStopUSec", "--value", unit).Output()
	if err != nil {
		return 0, err
	}
	return timeSpan(strings.TrimSpace(string(out)))
}

// timeSpan parses a duration of at most some hours in systemd's format, such as "1min 30s".
func timeSpan(s string) (time.Duration, error) {
	if s == "infinity" {
		return time.Hour, nil
	}
	return time.ParseDuration(strings.NewReplacer("min", "m", " ", "").Replace(s))
}
