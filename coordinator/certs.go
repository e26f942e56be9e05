package coordinator

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"colod/coordinator/driver/supervise"
	"colod/coordinator/witness/etcd"
	"colod/internal/certs"
	"colod/internal/util/bounded"
)

// This file reloads the host's certificates while the daemon runs, and warns before they expire.
//
// An authority is a certificate authority that signs the site's certificates. A "replacement" is
// the work of colod cert replace, which exchanges the authorities themselves. etcd holds its state.
// d.id has this host's certificate, and d.arb is the witness.

// certificatesEvery is how often the host's certificate files are read. After SIGHUP they are read
// at once.
const certificatesEvery = 10 * time.Second

// A warning is logged from soonExpired before a certificate expires, and repeated every tellExpiry.
const (
	soonExpired = 30 * 24 * time.Hour
	tellExpiry  = 24 * time.Hour
)

// watchCertificates reloads the host's certificates when their files have changed. Existing
// connections continue, and new connections use the new certificates.
func (d *Daemon) watchCertificates() {
	var requests sync.WaitGroup
	defer requests.Wait()
	requests.Go(d.relayRenewalRequests)
	hup := make(chan os.Signal, 1)
	signal.Notify(hup, syscall.SIGHUP)
	defer signal.Stop(hup)
	t := time.NewTicker(certificatesEvery)
	defer t.Stop()
	var errs certErrors
	var warnedAt time.Time
	etcdWarnedAt := map[string]time.Time{}
	if _, err := d.id.Reload(); errs.report(err, true) {
		d.badFiles.Store(&err)
		d.log.Error().Err(err).Msg("colod has started with the last certificates that could be used, because those of the configuration cannot be")
	}
	for {
		if left := time.Until(d.id.Expires()); left < soonExpired && time.Since(warnedAt) > tellExpiry {
			warnedAt = time.Now()
			ev := d.log.Warn().Time("expires", d.id.Expires())
			if left < 0 {
				ev.Msg("this host's certificate has expired: no other host will connect; run colod cert renew")
			} else {
				ev.Msg("this host's certificate expires soon; run colod cert renew")
			}
		}
		for member, end := range d.arb.CertificateEnds() {
			if time.Until(end) < soonExpired && time.Since(etcdWarnedAt[member]) > tellExpiry {
				etcdWarnedAt[member] = time.Now()
				d.log.Warn().Str("member", member).Time("expires", end).Msg("the certificate of this etcd member expires soon, and no takeover is possible without etcd: run colod cert renew")
			}
		}
		asked := false
		select {
		case <-d.ctx.Done():
			return
		case <-hup:
			asked = true
		case <-t.C:
		}
		changed, err := d.id.Reload()
		if err == nil {
			d.badFiles.Store(nil)
		}
		report := errs.report(err, asked)
		switch {
		case report:
			d.badFiles.Store(&err)
			d.log.Error().Err(err).Msg("the new certificates cannot be used; colod keeps the old ones")
		case err != nil:
			// The files may be only half replaced, or this error was logged already (see
			// certErrors).
		case changed:
			warnedAt = time.Time{}
			d.log.Info().Time("expires", d.id.Expires()).Msg("new certificates are in use; connections continue")
		case asked:
			d.log.Info().Time("expires", d.id.Expires()).Msg("the certificates have not changed")
		}
	}
}

// renewalTrigger is the file of run_dir that colod-cert-renew.path waits for.
const renewalTrigger = "renew-certificates"

// replacementOverdue is the time after which a replacement of the authorities is reported as
// unfinished. From then on it is also how often the renewal is started while nothing changes.
const replacementOverdue = 3 * time.Minute

func (d *Daemon) isReplacementOverdue() bool {
	since := d.replacing.Load()
	return since != nil && time.Since(*since) > replacementOverdue
}

// relayRenewalRequests makes systemd start the renewal when colod cert renew on another host asks
// for it, and when a replacement of the authorities has moved on. The daemon cannot renew by
// itself, because it may neither read the authorities' keys nor write its certificates.
func (d *Daemon) relayRenewalRequests() {
	a, ok := d.arb.(*etcd.Witness)
	if !ok {
		return
	}
	var relayed, relayedChange int64
	var relayedAt time.Time
	for bounded.Sleep(d.ctx, certificatesEvery) == nil {
		request, err := a.ReadRenewalRequest(d.ctx, d.cfg.Node)
		if err != nil {
			continue // the supervision reports an unreachable etcd
		}
		replacement, err := a.ReadReplacement(d.ctx)
		if err != nil {
			continue
		}
		d.replacement.Store(&replacement)
		isUnderWay := replacement.IsOpen && replacement.LostHost == ""
		if isUnderWay {
			d.replacing.CompareAndSwap(nil, new(time.Now()))
		} else {
			d.replacing.Store(nil)
		}
		isAsked := request != 0 && request != relayed
		// A renewal that meets the witness's restart ends at once, so it is started again.
		isRetried := isUnderWay && (!d.isReplacementOverdue() || time.Since(relayedAt) > replacementOverdue)
		if !isAsked && !isRetried && replacement.Revision == relayedChange {
			continue
		}
		relayed, relayedChange, relayedAt = request, replacement.Revision, time.Now()
		if err := os.WriteFile(filepath.Join(d.cfg.RunDir, renewalTrigger), nil, 0o600); err != nil {
			d.log.Warn().Err(err).Msg("another host asks for new certificates, and the renewal cannot be started: run colod cert renew here")
		}
	}
}

// checkCertificate returns what will keep this host from connecting to the others: a certificate
// that is not valid yet or expires soon, or files that cannot be used.
func (d *Daemon) checkCertificate(context.Context) error {
	leaf := d.id.Now().Cert.Leaf
	if why := certs.NotYet(leaf); why != "" {
		return supervise.Certain(fmt.Errorf("this host's certificate %s, so no other host connects: set the clock, or run colod cert renew if the clock is right", why))
	}
	if err := d.badFiles.Load(); err != nil {
		return supervise.Certain(fmt.Errorf("colod uses the last good certificates, because the new files cannot be used: %w", *err))
	}
	if end := certs.EndsSoon(leaf); end != "" {
		err := fmt.Errorf("this host's certificate %s, and no other host connects after that: run colod cert renew", end)
		return supervise.Certain(certs.ExpiryError{Err: err})
	}
	switch r := d.replacement.Load(); {
	case r == nil || d.roster.IsRemoved(d.cfg.Node): // a removed host cannot see the replacement end
	case r.IsOpen && r.LostHost != "":
		return supervise.Certain(errors.New("the old keys still work, because " + certs.ExplainLostHost(r.LostHost)))
	case r.Failure != "":
		return supervise.Certain(fmt.Errorf("old keys still work, because an authority was not replaced: %s. If you have withdrawn them yourself, run colod cert replace --done", r.Failure))
	case d.isReplacementOverdue():
		return supervise.Certain(errors.New("the replacement of the authorities has not finished, so the old keys still work: colod cert replace shows what it waits for"))
	}
	return nil
}

// certErrors decides which errors of reading the certificates are logged. The
// files are replaced one after the other, so a reading in between finds a
// certificate without its key. Only SIGHUP says that they are complete.
type certErrors struct {
	last   string // the error of the last reading
	logged string // the last error that was logged since a successful reading
}

// report is called after each reading, and reports whether to log err. If the reading was asked
// for, an error is logged at once. Otherwise it is logged once, when a second reading confirms it.
func (c *certErrors) report(err error, asked bool) bool {
	if err == nil {
		*c = certErrors{}
		return false
	}
	text := err.Error()
	due := asked || text == c.last && text != c.logged
	c.last = text
	if due {
		c.logged = text
	}
	return due
}
