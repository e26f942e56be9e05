// Package registry defines what the hosts of one witness publish about themselves and their VMs.
// The entries serve the operator's overview and the choice of a secondary's host. Package
// witness/etcd stores them.
//
// The registry is only information. Every host writes what it knows of itself, and no host's right
// to be the primary depends on it. An entry stays until it is forgotten, because a silent host is
// what an operator looks for.
//
// An entry is written only when it has changed. Otherwise a database whose old revisions nobody
// removes would be full of repetitions after some weeks. In addition, a host gives a sign of life
// that adds no revision. The field Updated is the later of two times: when the entry was written,
// by the writer's clock, and when the reader last knew the host to be alive.
package registry

import (
	"context"
	"encoding/json"
	"time"

	"colod/coordinator/witness"
)

// Node has the facts of a host: what the host publishes about itself, at the witness and to the
// other hosts.
type Node struct {
	Name    string    `json:"name"`
	Address string    `json:"address"`         // where other hosts reach it, host:port
	Paths   []string  `json:"paths,omitempty"` // its addresses on further networks
	Boot    uint64    `json:"boot"`            // identifies this run of colod
	Updated time.Time `json:"updated"`

	Colod string `json:"colod,omitempty"` // version
	// failure domain: hosts with the same one may fail together
	Domain   string   `json:"domain,omitempty"`
	QEMU     string   `json:"qemu,omitempty"`  // version
	Accel    []string `json:"accel,omitempty"` // kvm, tcg
	CPU      string   `json:"cpu,omitempty"`   // model name of the host
	CPUs     int      `json:"cpus,omitempty"`
	CPUFlags []string `json:"cpu_flags,omitempty"` // as in /proc/cpuinfo
	Machines []string `json:"machines,omitempty"`  // QEMU machine types
	Models   []string `json:"models,omitempty"`    // QEMU CPU models
	// CPU models, of those that colod chooses from, that VMs can have there
	Guests   []string `json:"guest_cpus,omitempty"`
	MemTotal uint64   `json:"mem_total,omitempty"` // bytes
	MemFree  uint64   `json:"mem_free,omitempty"`  // bytes available for VMs
	MemShort bool     `json:"mem_short,omitempty"` // programs there wait for memory, or soon will
	Pairs    []string `json:"pairs,omitempty"`     // the VMs in which the host takes part
	Running  int      `json:"running,omitempty"`   // number of QEMUs there
	Spare    bool     `json:"spare,omitempty"`     // takes secondaries of VMs that do not list it
	// names of the variables that a spare host sets for the QEMU of other hosts' VMs
	Env []string `json:"spare_env,omitempty"`
	// GuestFlags are QEMU's flags against speculation attacks that a VM can have there.
	GuestFlags []string `json:"guest_cpu_flags,omitempty"`
	// Maintenance is why the host takes no VMs at present; "" = it takes VMs.
	Maintenance string `json:"maintenance,omitempty"`
	// Answers lists the features that the host announces to the other hosts.
	Answers []string `json:"answers,omitempty"`
}

// View is what one host sees of one VM.
type View struct {
	Pair       string    `json:"pair"`
	Node       string    `json:"node"`
	State      string    `json:"state"`
	Role       string    `json:"role"`
	Generation uint64    `json:"generation"` // of the ownership record that the host knows
	Protected  bool      `json:"protected"`
	Reason     string    `json:"reason,omitempty"`
	Since      time.Time `json:"since"` // of State
	Updated    time.Time `json:"updated"`
}

// Pair is a VM's ownership record together with its hosts' views.
type Pair struct {
	Name   string         `json:"name"`
	Record witness.Record `json:"record"`           // does not exist if there is none yet
	Broken string         `json:"broken,omitempty"` // why the record cannot be read
	Views  []View         `json:"views"`            // ordered by host
}

// Spec is the description of a VM, for hosts that do not have the VM in their configuration.
type Spec struct {
	VM      string          `json:"pair"`
	Host    string          `json:"node"`   // whose description it is
	Config  json.RawMessage `json:"config"` // as in the configuration file (config.EncodePair)
	Updated time.Time       `json:"updated"`
	// SpareBridge is spare.bridge of that host, if it has one and gives the description itself.
	SpareBridge string `json:"spare_bridge,omitempty"`
}

// Registry keeps the entries. Implementations are safe for use by many goroutines.
type Registry interface {
	// RegisterHost reports that the host is alive, and writes its entry if it has changed. Call it
	// every few seconds.
	RegisterHost(ctx context.Context, n Node) error
	// ForgetHost removes a host's entry and its views; no error if there are none.
	ForgetHost(ctx context.Context, name string) error
	// NoteLostHost keeps the hosts from replacing the certificate authorities until a person asks
	// for that.
	NoteLostHost(ctx context.Context, name string) error
	// Hosts lists the hosts, ordered by name.
	Hosts(ctx context.Context) ([]Node, error)
	// Publish writes what a host sees of its VMs, where that has changed, in as few requests as it
	// takes.
	Publish(ctx context.Context, views ...View) error
	// Forget removes a host's view of a VM.
	Forget(ctx context.Context, vm, host string) error
	// ForgetVM removes all hosts' views of the VM, and its description if one is stored.
	ForgetVM(ctx context.Context, vm string) error
	// VMs lists the VMs that have a record or a view, ordered by name.
	VMs(ctx context.Context) ([]Pair, error)
}
