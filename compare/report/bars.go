package report

// This file reduces a Summary of divergences (summary.go) to the figures for the web page's bar
// chart. A service is the port on which the divergence occurred, and a suggestion is a proposed
// tolerance (suggest.go).

// ServiceCause is one cause of divergences in one service. The figures of several hosts can be added.
type ServiceCause struct {
	// The service, such as "imap (tcp 143)"; "-" for divergences outside of any connection.
	Service string `json:"service"`
	Cause   Cause  `json:"cause"`
	Count   int    `json:"count"` // number of divergences
	// Number of the service's divergences that the tolerances proposed for this cause would have
	// saved.
	Saved int `json:"saved"`
	// The saving is only an upper limit.
	AtMost bool `json:"at_most,omitempty"`
}

// ListByService returns the causes for the bars of the web page. It leaves the rules out, because
// they may quote what the VM has sent.
func (s *Summary) ListByService() []ServiceCause {
	all := make([]ServiceCause, len(s.Causes))
	for i, c := range s.Causes {
		all[i] = ServiceCause{Service: c.key.service, Cause: c.Cause, Count: c.Cost.Count}
		all[i].Cause.Field = c.Cause.showField()
		for _, g := range s.Suggestions {
			if g.cause == c.key {
				all[i].Saved += g.Saves.Count
				all[i].AtMost = all[i].AtMost || g.overstated
			}
		}
	}
	return all
}
