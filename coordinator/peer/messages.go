package peer

import (
	"encoding/json"

	"colod/coordinator/pair"
)

// This file sends and receives the messages on the links, and keeps the newest status that each
// host has sent of each VM.
//
// A link is the control connection to one other host (link.go). Most messages are those of the VMs'
// pair machines: pair.Status has a host's state of a VM, and pair.Prepare asks for a secondary.

// maxStatuses limits the number of VMs for which another host's status is kept.
const maxStatuses = 4096

// Send queues a message about the VM name for another host. Without a connection, the message is
// dropped. So are the messages about a VM that the Handler has muted.
func (s *Set) Send(to, name, kind string, body any) {
	if o := s.find(to); o != nil && !s.handler.IsMuted(name) {
		o.link.Send(name, kind, body)
	}
}

// receive passes on a message of another host. name is the VM that the message is about, or
// HostItself.
func (s *Set) receive(from, name, kind string, body []byte) {
	if name != HostItself {
		if kind == (pair.Prepare{}).Kind() && s.refuseOldPrimary(from, name, body) {
			return
		}
		if kind == (pair.Status{}).Kind() {
			s.keepStatus(from, name, body)
		}
	}
	s.handler.HandleMessage(from, name, kind, body)
}

// refuseOldPrimary answers a request for a secondary with a refusal if the host that asks is too
// old, and reports whether it is. The VM's driver does not see such a request, so a copy that this
// host has already stays as it is. For the other role, see FactsOf.
func (s *Set) refuseOldPrimary(from, name string, body []byte) bool {
	why := s.Peer(from).ExplainTooOld()
	if why == "" {
		return false
	}
	var request pair.Prepare
	if json.Unmarshal(body, &request) == nil {
		refusal := pair.Refused{Session: request.Session, Reason: why, Cause: pair.CauseOther}
		s.Send(from, name, refusal.Kind(), refusal)
	}
	return true
}

// keepStatus stores another host's status of a VM. It copies body, which belongs to the link.
func (s *Set) keepStatus(from, name string, body []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o := s.others[from]; o != nil && (o.statuses[name] != nil || len(o.statuses) < maxStatuses) {
		o.statuses[name] = append(o.statuses[name][:0], body...)
	}
}

// WithStatuses calls use with each connected host's newest status of a VM. No newer status is
// delivered until use returns.
func (s *Set) WithStatuses(vm string, use func(byHost map[string][]byte)) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	statuses := map[string][]byte{}
	for from, o := range s.others {
		if body := o.statuses[vm]; body != nil && o.up {
			statuses[from] = body
		}
	}
	use(statuses)
}
