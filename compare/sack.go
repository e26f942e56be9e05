package compare

import "colod/internal/frame"

// A SACK block (selective acknowledgement) names client data that has arrived beyond a hole. The
// primary's SACK blocks are released unchanged, even if the secondary's host lacks their bytes.
// They confirm nothing: a sender must keep its data until it is acknowledged in full (RFC 2018
// section 8). If a takeover loses such bytes, the sender repeats them after one timeout.

// sackSet holds the ranges that one copy has received beyond a hole, in the client's space. When it
// is full it forgets the oldest. That is safe: a released header then only tells less.
type sackSet struct {
	n int             // the number of valid ranges in b
	b [8][2]frame.Num // disjoint ranges [left, right), the oldest first
}

// add records the range [l, r), and merges it with the ranges that it touches.
func (s *sackSet) add(l, r frame.Num) {
	if !l.Before(r) {
		return
	}
	for i := 0; i < s.n; {
		b := s.b[i]
		if l.AtMost(b[1]) && b[0].AtMost(r) {
			l, r = l.Min(b[0]), r.Max(b[1])
			s.removeAt(i)
			continue
		}
		i++
	}
	if s.n == len(s.b) {
		s.removeAt(0)
	}
	s.b[s.n] = [2]frame.Num{l, r}
	s.n++
}

func (s *sackSet) removeAt(i int) {
	copy(s.b[i:s.n], s.b[i+1:s.n])
	s.n--
}

// dropAcknowledged forgets the ranges that end at or before ack.
func (s *sackSet) dropAcknowledged(ack frame.Num) {
	for i := 0; i < s.n; {
		if s.b[i][1].AtMost(ack) {
			s.removeAt(i)
			continue
		}
		i++
	}
}

// coversRange reports whether this copy has received all of [l, r), given that it has acknowledged
// ack.
func (s *sackSet) coversRange(ack, l, r frame.Num) bool {
	if r.AtMost(ack) {
		return true
	}
	if l.Before(ack) {
		l = ack
	}
	for i := range s.n {
		if s.b[i][0].AtMost(l) && r.AtMost(s.b[i][1]) {
			return true
		}
	}
	return false
}
