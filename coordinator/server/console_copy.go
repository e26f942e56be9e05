package server

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/console"
	"colod/coordinator/driver"
	"colod/coordinator/pair"
)

// copyLogs copies, for each guest whose secondary is here, the log of the primary's console as it grows.
func (s *Server) copyLogs() {
	t := time.NewTicker(time.Second)
	defer t.Stop()
	copying := map[*driver.Driver]<-chan struct{}{}
	for {
		for _, d := range s.node.Drivers() {
			select {
			case <-copying[d]: // never of a driver without one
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
		case <-t.C:
		}
	}
}

// copyLog copies until the primary ends, or is elsewhere.
func (s *Server) copyLog(d *driver.Driver) error {
	from := d.LastRecord().Speaker
	if peer := s.node.Peer(from); peer == nil || !slices.Contains(peer.Answers, "console") {
		return fmt.Errorf("host %q does not offer it", from)
	}
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	go func() {
		defer cancel()
		s.whileConnected(ctx, from, func() bool { return d.LastRecord().Speaker == from })
	}()
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://colod/v1/pairs/"+url.PathEscape(d.Name())+"/console?follow=true", nil)
	if err != nil {
		return err
	}
	r.Header.Set(headerCaller, "colod")
	resp, err := s.toNode(from).RoundTrip(r)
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
