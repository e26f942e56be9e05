package server

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/driver/console"
	"colod/coordinator/pair"
	"colod/internal/util/coarse"
)

// The secondary's host keeps a copy of the primary's console log, so that the log survives the loss
// of the primary's host.

// copyLogs keeps one copyLog running for each VM whose secondary is on this host, until the server
// stops.
func (s *Server) copyLogs() {
	copying := map[*driver.Driver]<-chan struct{}{}
	for {
		for _, d := range s.roster.Drivers() {
			select {
			case <-copying[d]: // nil, and so never ready, if no copyLog runs
				delete(copying, d)
			default:
			}
			if copying[d] == nil && d.Role() == pair.Secondary {
				done := make(chan struct{})
				copying[d] = done
				s.wg.Go(func() {
					defer close(done)
					if err := s.copyLog(d); err != nil && s.ctx.Err() == nil {
						s.log.Debug().Str("pair", d.Name()).Err(err).Msg("the primary's console log is not copied")
					}
				})
			}
		}
		select {
		case <-s.quit:
			return
		case <-coarse.After(time.Second):
		}
	}
}

// copyLog follows the console log on the primary's host, and writes it to this host. It returns
// when the primary ends or moves, or its host is lost.
func (s *Server) copyLog(d *driver.Driver) error {
	from := d.LastRecord().Primary
	if s.peers.Peer(from) == nil {
		return fmt.Errorf("host %q is not connected", from)
	}
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	go func() {
		defer cancel()
		s.whileConnected(ctx, from, coarse.Rest, func() bool { return d.LastRecord().Primary == from })
	}()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://colod/v1/pairs/"+url.PathEscape(d.Name())+"/console?follow=true", nil)
	if err != nil {
		return err
	}
	r.Header.Set(headerCaller, "colod")
	resp, err := s.peers.API(from).RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	size, err := strconv.ParseInt(resp.Header.Get(api.HeaderConsoleRecent), 10, 64)
	if resp.StatusCode != http.StatusOK || err != nil {
		return fmt.Errorf("host %s answers %s", from, resp.Status)
	}
	return console.Copy(d.Console.Dir, resp.Body, size)
}
