package compare

// In a simulation with routes, sim.P is a far server, and both copies only forward its segments to
// the client. The line is between the server and the VM. The client's segments return through
// another card, whose comparison is left out.

// router is the state of a VM that forwards segments.
type router struct {
	toVM, toServer []timed[segment]
	inP, inS       []timed[segment] // what each copy has still to forward
}

// sendFromServer puts a segment of the server on the line.
func (s *sim) sendFromServer(g segment) {
	if s.rng.Float64() >= s.cfg.lossToVM {
		enqueue(s.cfg.line, s.rng, &s.router.toVM, s.now+s.cfg.net, g)
	}
}

// tickRouter lets the server and both copies work.
func (s *sim) tickRouter() {
	r := &s.router
	cut := func(n int) int { return min(n, 1448) }
	due(&r.toServer, s.now, func(g segment) { s.P.input(s.now, g, cut, s.sendFromServer) })
	s.P.consume(1 << 20)
	s.P.timers(s.now, cut, s.sendFromServer)
	s.P.output(s.now, cut, s.sendFromServer)
	due(&r.toVM, s.now, func(g segment) {
		r.inP = append(r.inP, timed[segment]{s.now + s.rng.Int64N(s.cfg.lagP+1), g})
		r.inS = append(r.inS, timed[segment]{s.now + s.cfg.link + s.rng.Int64N(s.cfg.lag+1), g})
	})
	if s.promoted {
		due(&r.inS, s.now, s.speakSegment)
		return
	}
	due(&r.inP, s.now, s.fromP)
	if s.ckpt == 0 {
		due(&r.inS, s.now, s.fromS)
	}
}

// giveToPrimary is the arrival of a client's segment at the primary.
func (s *sim) giveToPrimary(g segment) {
	if s.cfg.routes {
		s.router.toServer = append(s.router.toServer, timed[segment]{s.now + s.cfg.net, g})
		return
	}
	s.P.input(s.now, g, s.cut, s.fromP)
}

// giveToSecondary is the same for the secondary, which answers through say.
func (s *sim) giveToSecondary(g segment, say func(segment)) {
	switch {
	case !s.cfg.routes:
		s.S.input(s.now, g, s.cut, say)
	case s.promoted:
		s.giveToPrimary(g)
	}
}
