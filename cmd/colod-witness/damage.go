package main

import (
	"fmt"
	"log"
	"os"
	"path/filepath"

	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// This file starts etcd, and advises a restore if its database seems damaged. A site (site.go) is
// the witness's directory for one group of hosts, with the data and the backups of their etcd.

// restoreAdvice is for an etcd that does not start.
func (s *site) restoreAdvice() string {
	command := "colod-witness restore " + s.name()
	if dir := filepath.Dir(s.dir); dir != standardDir {
		command += " --dir " + dir
	}
	return "If the log shows damaged data or a panic, type " + command
}

func (s *site) startMark() string { return filepath.Join(s.dir, "starting") }

// startEtcd names the cure for a damaged database, on which etcd panics. Some of these panics are
// in goroutines of its own and end the process. Most are logged first. For the others, a file
// marks a start that is under way.
func (s *site) startEtcd(cfg *embed.Config) (e *embed.Etcd, err error) {
	mark := s.startMark()
	if _, err := os.Stat(mark); err == nil {
		log.Printf("the last start of etcd did not finish. %s", s.restoreAdvice())
	}
	_ = os.WriteFile(mark, nil, 0o600) // a full disk only costs the advice
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(logger().WithOptions(zap.Hooks(func(zapcore.Entry) error {
		log.Printf("etcd cannot continue. %s", s.restoreAdvice())
		return nil
	})))
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v", p)
		}
		if os.Remove(mark); err != nil {
			err = fmt.Errorf("start etcd for the hosts of %s: %w. %s", s.First, err, s.restoreAdvice())
		}
	}()
	return embed.StartEtcd(cfg)
}
