package api

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
)

// This file has the API of colod trial. A trial shows that two hosts can protect a VM, by running a
// small temporary VM on them. A full trial also takes the steps below: it protects that VM, moves
// it, and imitates the loss of its host. Package trial does the work.

// TrialRequest begins a trial: a test VM that belongs to no configuration runs on this host and on
// another host, as long as a client keeps asking about it. The request is one line. The VM's kernel
// and its initial file system follow that line in the body.
type TrialRequest struct {
	// The other host; by default the only host that is connected.
	With string `json:"with,omitempty"`
	// Bridge for the test VM on both hosts; by default the bridge of the host's own VMs.
	Bridge string `json:"bridge,omitempty"`
	// Free IPv4 address with prefix length for the test VM; by default it uses link-local
	// addresses.
	Address string `json:"address,omitempty"`
	// Bytes of memory that the test VM gets in addition to its 256 MiB.
	ExtraMemory uint64 `json:"extra_memory,omitempty"`
	// The test VM has several processors and a disk, and is protected only by the step protect.
	Full   bool  `json:"full,omitempty"`
	Kernel int64 `json:"kernel"` // size of the kernel, in bytes
	Initrd int64 `json:"initrd"` // size of the initial file system, in bytes
}

// TrialLook asks for the state of a trial's VM. The request also keeps that VM running for another
// minute.
type TrialLook struct {
	// Find out whether the VM answers both hosts; this takes some seconds if it does not.
	Sight bool `json:"sight,omitempty"`
	// A step of a full trial to perform first: protect, move or silence.
	Step string `json:"step,omitempty"`
	// Host that performs the step; it is the host that runs the primary.
	On string `json:"on,omitempty"`
	// Make the other host keep a connection to the VM.
	Client bool `json:"client,omitempty"`
}

// The steps of a full trial, for [TrialLook].
const (
	// TrialProtect begins to copy the VM to the other host, which then runs the secondary.
	TrialProtect = "protect"
	// TrialMove is a switchover: the two hosts exchange their roles.
	TrialMove = "move"
	// TrialSilence imitates the loss of the primary's host, for the trial's VM only. That host
	// freezes its QEMU and sends no message about the VM, so the other host has to take over.
	TrialSilence = "silence"
)

// Trial is the test VM of a trial.
type Trial struct {
	Pair   string `json:"pair"` // name of the VM
	MAC    string `json:"mac"`
	IPv4   string `json:"ipv4"`
	IPv6   string `json:"ipv6"`
	Target string `json:"target"` // the VM's address for clients on this host
	// This is a full trial, as requested.
	Full  bool        `json:"full,omitempty"`
	Nodes []TrialNode `json:"nodes"` // the two hosts, beginning with the host that was asked
}

// TrialNode is one of the two hosts of a trial, with its capabilities.
type TrialNode struct {
	Node    string `json:"node"` // name of the host
	Colod   string `json:"colod"`
	QEMU    string `json:"qemu"`
	Linux   string `json:"linux"`
	CPU     string `json:"cpu"`
	CPUs    int    `json:"cpus"`
	MemFree uint64 `json:"mem_free"` // bytes
	Bridge  string `json:"bridge"`
	Address string `json:"address"` // link-local address of the bridge
	// The VM's QEMU on this host uses KVM; absent if no QEMU of the VM runs there.
	KVM *bool `json:"kvm,omitempty"`
	// How long the witness takes to write a record.
	RecordMS float64 `json:"record_ms"`
	// Why the witness did not write the record.
	RecordProblem string `json:"record_problem,omitempty"`
	RecordCure    string `json:"record_cure,omitempty"` // how to fix record_problem
	// Network paths to the other host.
	Paths  []PeerPath       `json:"paths"`
	Faults []SupervisedPart `json:"faults,omitempty"`
	Sight  *TrialSight      `json:"sight,omitempty"`
	Pair   PairStatus       `json:"pair"` // status of the test VM on this host

	MTU int `json:"mtu,omitempty"` // MTU of the bridge
	// Bond that carries the host's first network path.
	Bond      string `json:"bond,omitempty"`
	TimeoutMS int64  `json:"timeout_ms,omitempty"` // the value of heartbeat.timeout
	// The worst that the host's firewall may do to the VM's packets.
	Firewall     string `json:"firewall,omitempty"`
	FirewallCure string `json:"firewall_cure,omitempty"` // how to fix the firewall
	// It is certain that the firewall drops the VM's packets.
	FirewallDrops bool `json:"firewall_drops,omitempty"`
	// Number of the VM's answers to this host's own test client.
	Echoes        int64  `json:"echoes,omitempty"`
	ClientProblem string `json:"client_problem,omitempty"` // why that test client has ended
}

// TrialSight says whether and how fast a trial's VM answers one host. A negative time means that no
// answer came.
type TrialSight struct {
	TCPMS float64 `json:"tcp_ms"`
	ARPMS float64 `json:"arp_ms"`
	// Time for an ARP request that is sent only to the VM's MAC address. A switch may deliver
	// broadcasts, but not such a request.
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
