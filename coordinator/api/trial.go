package api

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
)

// TrialRequest begins a trial: a guest that belongs to no configuration runs on this node and
// another one for as long as somebody asks for it. The request is one line; the guest's kernel and
// its initial file system follow it in the body.
type TrialRequest struct {
	With    string `json:"with,omitempty"`    // the other node; default: the only one that is connected
	Bridge  string `json:"bridge,omitempty"`  // that the guest is on, on both nodes; default: that of the node's own guests
	Address string `json:"address,omitempty"` // free IPv4 address with prefix length for the guest; default: link-local ones
	Full    bool   `json:"full,omitempty"`    // the guest has several processors and a disk, and is protected only by a step
	Kernel  int64  `json:"kernel"`            // bytes
	Initrd  int64  `json:"initrd"`            // bytes
}

// TrialLook asks how the guest of a trial is, which also lets it run for another minute.
type TrialLook struct {
	Sight bool `json:"sight,omitempty"` // find out whether the guest answers both nodes; takes some seconds if it does not
	// Step is protect, move or silence. The node On, which runs the primary of a full trial, does
	// that first.
	Step string `json:"step,omitempty"`
	On   string `json:"on,omitempty"`
	// Client lets the other node keep a connection to the guest.
	Client bool `json:"client,omitempty"`
}

// Trial is the guest of a trial.
type Trial struct {
	Pair   string      `json:"pair"`
	MAC    string      `json:"mac"`
	IPv4   string      `json:"ipv4"`
	IPv6   string      `json:"ipv6"`
	Target string      `json:"target"`         // address for clients on this host
	Full   bool        `json:"full,omitempty"` // as requested, unless the other node has an earlier release
	Nodes  []TrialNode `json:"nodes"`          // the asked one first
}

// TrialNode is one of the two nodes of a trial, with what its host can do.
type TrialNode struct {
	Node    string `json:"node"`
	Colod   string `json:"colod"`
	QEMU    string `json:"qemu"`
	Linux   string `json:"linux"`
	CPU     string `json:"cpu"`
	CPUs    int    `json:"cpus"`
	MemFree uint64 `json:"mem_free"` // bytes
	Bridge  string `json:"bridge"`
	Address string `json:"address"`       // link-local one of the bridge
	KVM     *bool  `json:"kvm,omitempty"` // the guest's VM there uses it; absent: no VM there
	// RecordMS is how long the arbiter takes to write; RecordProblem says why it would not, and
	// RecordCure what helps.
	RecordMS      float64          `json:"record_ms"`
	RecordProblem string           `json:"record_problem,omitempty"`
	RecordCure    string           `json:"record_cure,omitempty"`
	Paths         []PeerPath       `json:"paths"` // to the other node
	Faults        []SupervisedPart `json:"faults,omitempty"`
	Sight         *TrialSight      `json:"sight,omitempty"`
	Pair          PairStatus       `json:"pair"`

	MTU       int    `json:"mtu,omitempty"`        // of the bridge
	Bond      string `json:"bond,omitempty"`       // that carries its first path
	TimeoutMS int64  `json:"timeout_ms,omitempty"` // heartbeat.timeout
	// Firewall is the worst that its firewall may do to the guest's packets, and FirewallCure what
	// helps.
	Firewall      string `json:"firewall,omitempty"`
	FirewallCure  string `json:"firewall_cure,omitempty"`
	FirewallDrops bool   `json:"firewall_drops,omitempty"` // it is certain
	// Echoes counts the answers to its own client, and ClientProblem says why that has ended.
	Echoes        int64  `json:"echoes,omitempty"`
	ClientProblem string `json:"client_problem,omitempty"`
}

// TrialSight is what of the guest can be seen from a host. Times below 0 mean that no answer came.
type TrialSight struct {
	TCPMS float64 `json:"tcp_ms"`
	ARPMS float64 `json:"arp_ms"`
	// DirectMS is for ARP that is sent to the guest's MAC address alone. A switch may deliver
	// broadcasts, but not this.
	DirectMS float64 `json:"direct_ms"`
	Host     bool    `json:"host"` // the other host itself answers on the network of the bridge
	Error    string  `json:"error,omitempty"`
}

// BeginTrial begins a trial.
func (c *Client) BeginTrial(ctx context.Context, req TrialRequest, kernel, initrd io.Reader) (*Trial, error) {
	line, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://colod/v1/trial", io.MultiReader(bytes.NewReader(append(line, '\n')), kernel, initrd))
	if err != nil {
		return nil, err
	}
	resp, err := c.send(r)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	t := new(Trial)
	return t, json.NewDecoder(resp.Body).Decode(t)
}

// LookAtTrial returns the state of the trial's VM.
func (c *Client) LookAtTrial(ctx context.Context, req TrialLook) (*Trial, error) {
	t := new(Trial)
	return t, c.do(ctx, http.MethodPost, "/v1/trial/look", req, t)
}

// KillTrial kills the primary, as a failure would.
func (c *Client) KillTrial(ctx context.Context) error {
	return c.do(ctx, http.MethodPost, "/v1/trial/kill", nil, nil)
}

// EndTrial removes the trial's VM from both hosts. It is no error if there is no trial.
func (c *Client) EndTrial(ctx context.Context) error {
	return c.do(ctx, http.MethodDelete, "/v1/trial", nil, nil)
}
