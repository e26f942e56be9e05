package api

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"
)

// This file has the API of colod site and colod set, and of the commands that add or remove a VM, a
// device or a host. The site's "description" is the data that all hosts share. Its "settings"
// override the hosts' configuration files, and a "pending" setting waits for the VM's next start. A
// VM's "entry" is its configuration on one host.

// CodeWrongChange is the code of an error in a SiteChange itself.
const CodeWrongChange = "wrong_change"

// Site is the description of the site, which all hosts share, as one host has it.
type Site struct {
	Node     string   `json:"node"`     // host that answers
	Revision uint64   `json:"revision"` // grows with every change
	Pairs    []string `json:"pairs"`    // names of the VMs
	// Values that apply instead of those in the hosts' configuration files.
	Settings []Setting `json:"settings"`
	// Keys that have no setting, and in which the hosts' configuration files differ; each host uses
	// its own value.
	Differences []Difference `json:"differences"`
	Hosts       []SiteHost   `json:"hosts"`
	// Why this may not be the newest description.
	Problem string `json:"problem,omitempty"`
}

// WitnessIsSilent begins the problem of a Site whose host cannot reach the witness. The answer has
// no code for that, so the text may not change.
const WitnessIsSilent = "the witness does not answer"

// LacksWitness reports whether the answering host could not reach the witness.
func (s *Site) LacksWitness() bool { return strings.HasPrefix(s.Problem, WitnessIsSilent) }

// Setting is a key that has one value on all hosts, regardless of their configuration files.
type Setting struct {
	Pair    string    `json:"pair,omitempty"` // name of the VM; absent for keys of the whole site
	Key     string    `json:"key"`
	Value   string    `json:"value"`             // the value, without secrets
	Pending bool      `json:"pending,omitempty"` // the value takes effect at the VM's next start
	Time    time.Time `json:"time,omitzero"`     // when the setting was changed
	Node    string    `json:"node,omitempty"`    // host on which the change was made
	By      string    `json:"by,omitempty"`      // who made the change
	// In the answer to a change, when the change takes effect: at-once, next-copy, next-start or
	// new-secondary.
	Effect string `json:"effect,omitempty"`
}

// Difference is a key in which the hosts' configuration files differ.
type Difference struct {
	Pair   string            `json:"pair,omitempty"` // name of the VM
	Key    string            `json:"key"`
	Values map[string]string `json:"values"` // the key's value, by host
}

// SiteHost says how far one host has applied the site's description.
type SiteHost struct {
	Node string `json:"node"` // name of the host
	// Revision of the description that the host has; 0 if the host was not reached.
	Revision uint64 `json:"revision"`
	// Why the host was not reached; it catches up when it is reachable again.
	Unreached string `json:"unreached,omitempty"`
	// Conflicts, and changes that the host has not applied; the host keeps retrying these changes.
	Open []ConfigChange `json:"open,omitempty"`
	// Problems that the host found when it tried this change, but that are no reason to refuse the
	// change.
	Warnings []string `json:"warnings,omitempty"`
	// If the change was only tried: why it would cost the VM its secondary.
	NewSecondary string `json:"new_secondary,omitempty"`
	// Files that the host has deleted for this change.
	Deleted []string `json:"deleted,omitempty"`
	// Files of a removed VM that stay on the host, each with the reason.
	Kept map[string]string `json:"kept,omitempty"`
	// In the answer to a new VM's entry: this host's form of that entry.
	Entry string `json:"entry,omitempty"`
	// In the answer to a new VM's entry: the bytes that are free on this host for the VM's images.
	Free int64 `json:"free,omitempty"`
	// If the change was only tried: which of the VM's new files the host has.
	Files map[string]bool `json:"files,omitempty"`
	// Progress of a CD image that the host is fetching from another host.
	Fetching string `json:"fetching,omitempty"`
}

// SiteChange changes one VM, or the keys of the whole site. The change is applied completely or not
// at all.
type SiteChange struct {
	// Name of the VM; absent for the site's keys notify, backup and api.listen.
	Pair string `json:"pair,omitempty"`
	// New values by key, such as "vm.memory": "4G". Lists are written as in YAML. For a key of the
	// site that names a file, the value is the file's content.
	Set map[string]string `json:"set,omitempty"`
	// Items to add to the end of lists, by key.
	Append map[string]string `json:"append,omitempty"`
	// Keys that return to their value in the configuration file.
	Unset   []string `json:"unset,omitempty"`
	AddDisk string   `json:"add_disk,omitempty"` // size of a new, empty disk
	Remove  bool     `json:"remove,omitempty"`   // remove a deleted VM from all hosts
	Images  bool     `json:"images,omitempty"`   // with remove: delete the VM's images too
	// Number of the VM's last disk, which the VM loses at its next start; the disk's images stay.
	RemoveDisk *int `json:"remove_disk,omitempty"`
	// A network card that the VM gets at its next start, described by the keys that the
	// configuration has under network. The object may be empty.
	AddCard map[string]string `json:"add_card,omitzero"`
	// Number of the VM's last network card, which the VM loses at its next start; -1 stands for
	// that number.
	RemoveCard *int `json:"remove_card,omitempty"`
	// The values of set and append last for one start of the VM; then the former values are
	// pending.
	Once bool `json:"once,omitempty"`
	// The entry of a new VM, as a mapping in YAML. The VM's other hosts try the entry, and get it
	// unless check is set. It cannot be combined with another change, and is accepted only over the
	// API's socket.
	Entry string `json:"entry,omitempty"`
	// With entry or remove_host: only try the request, and change nothing.
	Check bool `json:"check,omitempty"`
	// Give the entry to this host instead of the VM's other hosts. This host then starts the VM.
	// With check, all hosts try the entry.
	Here bool `json:"here,omitempty"`
	// Allow a disk to be enlarged beyond the free space of a host.
	Thin bool `json:"thin,omitempty"`
	// The entry in this host's configuration file is a new VM, although it equals the entry of a
	// removed VM.
	Keep bool `json:"keep,omitempty"`
	// Name of a connected host that is to become a host of every VM. It cannot be combined with
	// another change, and is accepted only over the API's socket.
	AddHost string `json:"add_host,omitempty"`
	// With add_host: the IP address of a machine that is being set up under that name. The request
	// then only frees the name, if a removed host had it.
	HostAddress string `json:"host_address,omitempty"`
	// Name of a host to remove from the site, with the same restrictions as add_host. If VMs depend
	// on the host, or if check is set, nothing is changed. The answer then has no revision, and
	// lists those VMs as that host's open changes.
	RemoveHost string `json:"remove_host,omitempty"`
	// With remove_host: remove a lost host although VMs depend on it.
	Force bool `json:"force,omitempty"`
	// Give the VM this ID, which is that of the VM from whose backup it was restored; cannot be
	// combined with another change.
	RestoredID string `json:"restored_id,omitempty"`
}

// SiteAnswer confirms that a change is stored in the witness and on this host's disk.
type SiteAnswer struct {
	Revision uint64     `json:"revision"`
	Changed  []Setting  `json:"changed"` // the keys of the request, with their values now
	Hosts    []SiteHost `json:"hosts"`
	// Why the VM is unprotected until it has been copied again; absent if it keeps its protection.
	NewSecondary string `json:"new_secondary,omitempty"`
}

// Site returns the description of the site.
func (c *Client) Site(ctx context.Context) (*Site, error) {
	s := new(Site)
	return s, c.do(ctx, http.MethodGet, "/v1/site", nil, s)
}

// ChangeSite changes the description on all hosts.
func (c *Client) ChangeSite(ctx context.Context, change SiteChange) (*SiteAnswer, error) {
	a := new(SiteAnswer)
	return a, c.do(ctx, http.MethodPost, "/v1/site", change, a)
}

// Restart shuts a VM down and starts it again on the same host, with its pending settings.
func (c *Client) Restart(ctx context.Context, vm string) (*PairStatus, error) {
	st := new(PairStatus)
	return st, c.do(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(vm)+"/restart", struct{}{}, st)
}
