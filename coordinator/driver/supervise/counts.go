package supervise

import (
	"maps"
	"strings"

	"colod/coordinator/health/metrics"
)

// This file has the metrics of the supervision, which are counted by the kind of the supervised
// part.

// partKinds are the kinds of supervised part, as the metrics name them.
var partKinds = []string{PartAPI, PartWitness, "arbiter-part", PartCertificate, "guest", "heartbeats", PartListen, PartLoop, "network", "node", PartNotify, "output", partPace, "path", PartProxy, "run_dir", "setup", PartStateDir, PartStorage, "vm"}

// classifyPart returns the kind of a part. That is the last element for pair/NAME/PART, "path" for
// node/NAME/PATH, "arbiter-part" for arbiter/NAME, and otherwise the first element.
func classifyPart(part string) string {
	words := strings.Split(part, "/")
	switch {
	case words[0] == "pair":
		return words[len(words)-1]
	case words[0] == "node" && len(words) > 2:
		return "path"
	case words[0] == PartWitness && len(words) > 1:
		return "arbiter-part"
	}
	return words[0]
}

// Restarted counts a restart of the heartbeat process.
func (s *Supervisor) Restarted() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.restarts++
}

// Sample returns the metrics of the supervision.
func (s *Supervisor) Sample() metrics.Supervision {
	if s == nil {
		return metrics.Supervision{} // supervision is off
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	out := metrics.Supervision{
		Parts:    map[string]uint64{string(New): 0, string(OK): 0, string(Suspect): 0, string(Failed): 0},
		Failures: maps.Clone(s.failures), Actions: maps.Clone(s.actions), HeartbeatRestarts: s.restarts,
	}
	for _, p := range s.parts {
		out.Parts[string(p.state)]++
	}
	if p := s.parts[PartStorage]; p != nil {
		out.StorageLow = p.state == Failed
	}
	if a := s.parts[PartWitness]; a != nil && a.state != New {
		out.Witness = &metrics.Witness{Ready: true}
		if a.state == Failed {
			out.Witness = &metrics.Witness{Problem: a.reason}
		}
	}
	return out
}
