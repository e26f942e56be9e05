package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/url"
	"os"
	"strconv"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"colod/cmd/internal/admin/setup"
	"colod/internal/certs"
)

// This file configures and runs the embedded etcd of one group of hosts. A site (site.go) is that
// group's directory, with its settings, certificates and data.

// etcd's defaults suit many members and thousands of requests per second. These values suit a few
// hosts, so that etcd takes little memory and writes little to an SD card. None of it weakens a
// promise: a write is answered when it is in the log on the disk.
const (
	segment = 4 << 20 // bytes of a file of the log, which is made at once
	quota   = 256 << 20
	// commitEvery is how often the database is brought up to the log. After a crash etcd reads the
	// rest from there.
	commitEvery = time.Minute
	// Entries of the log that are kept in memory, and after which its older files can go.
	snapshotCount, catchUp = 2000, 10
)

// The only member, which is etcd's word for a server, is in a cluster by itself, and needs no
// address for others.
const (
	memberName = "witness"
	peerURL    = "http://localhost:2380"
)

func init() { wal.SegmentSizeBytes = segment }

// config is that of etcd.
func (s *site) config() (*embed.Config, error) {
	token, err := s.token()
	if err != nil {
		return nil, err
	}
	at := func(address string) []url.URL {
		return []url.URL{{Scheme: "https", Host: net.JoinHostPort(address, strconv.Itoa(s.Port))}}
	}
	peer, err := url.Parse(peerURL)
	if err != nil {
		return nil, err
	}
	c := embed.NewConfig()
	c.Name, c.Dir = memberName, s.data()
	c.ListenClientUrls, c.AdvertiseClientUrls = at(listenOn(s.Address)), at(s.Address)
	c.ListenPeerUrls, c.AdvertisePeerUrls = nil, []url.URL{*peer}
	c.InitialCluster, c.InitialClusterToken = memberName+"="+peerURL, token
	// etcd reads the certificate again at each connection.
	c.ClientTLSInfo = transport.TLSInfo{CertFile: s.member(), KeyFile: s.member(), TrustedCAFile: s.ca(), ClientCertAuth: true}
	c.TlsMinVersion = "TLS1.3"
	c.AutoCompactionMode, c.AutoCompactionRetention = embed.CompactorModePeriodic, "1h"
	c.QuotaBackendBytes, c.BackendBatchInterval = quota, commitEvery
	c.SnapshotCount, c.SnapshotCatchUpEntries = snapshotCount, catchUp
	c.MaxSnapFiles, c.MaxWalFiles = 2, 2
	c.EnableGRPCGateway = false
	return c, nil
}

// logger has only what ends etcd. Its other messages are about slow disks, which they would make
// slower, and about every connection that ends when etcd stops.
func logger() *zap.Logger {
	enc := zap.NewProductionEncoderConfig()
	enc.TimeKey, enc.CallerKey, enc.StacktraceKey = "", "", ""
	return zap.New(zapcore.NewCore(zapcore.NewConsoleEncoder(enc), zapcore.Lock(os.Stderr), zap.DPanicLevel)).Named("etcd")
}

// serve runs the etcd of a site until ctx ends, and looks after it. ready is called when it
// answers.
func (s *site) serve(ctx context.Context, ready func()) error {
	lock, err := s.lock()
	if err != nil {
		return err
	}
	defer lock.Close()
	for err = errRestart; errors.Is(err, errRestart); ready = func() {} {
		err = s.serveOnce(ctx, ready)
	}
	return err
}

// errRestart says that the site has other authorities than those with which etcd has started.
var errRestart = errors.New("etcd must restart")

// serveOnce is serve for one run of etcd.
func (s *site) serveOnce(ctx context.Context, ready func()) error {
	k := &keeper{site: s, now: time.Now}
	if err := k.room(); err != nil {
		return err
	}
	stored, err := openSite(s.dir) // with the token that storeToken has written
	if err != nil {
		return err
	}
	cfg, err := stored.config()
	if err != nil {
		return err
	}
	e, err := s.startEtcd(cfg)
	if err != nil {
		return err
	}
	defer e.Close()
	select {
	case <-e.Server.ReadyNotify():
	case err := <-e.Err():
		return fmt.Errorf("etcd has ended: %w", err)
	case <-ctx.Done():
		return nil
	}
	log.Printf("the witness of the hosts of %s answers at %s", s.First, s.endpoint())
	_, _ = daemon.SdNotify(false, daemon.SdNotifyReady) // there may be no systemd
	ready()
	k.client = v3client.New(e.Server)
	defer k.client.Close()
	following, stop := context.WithCancel(ctx)
	var follower sync.WaitGroup
	defer follower.Wait()
	defer stop()
	restart := make(chan struct{})
	follower.Go(func() {
		if setup.FollowOffers(following, k.client, certs.Paths{CA: s.ca(), Cert: s.member(), Key: s.member()}, s.storeToken, log.Printf) {
			close(restart)
		}
	})
	tick := time.NewTicker(time.Minute)
	defer tick.Stop()
	for {
		k.look(ctx)
		select {
		case <-ctx.Done():
			return nil
		case err := <-e.Err():
			return fmt.Errorf("etcd has ended: %w", err)
		case <-e.Server.StopNotify():
			return fmt.Errorf("etcd has ended")
		case <-restart:
			return errRestart
		case <-tick.C:
		}
	}
}
