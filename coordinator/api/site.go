package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// CodeWrongChange is the code of an error in a SiteChange itself.
const CodeWrongChange = "wrong_change"

// Site is the description that all hosts share, as one host has it.
type Site struct {
	Node     string    `json:"node"`
	Revision uint64    `json:"revision"` // grows with every change
	Pairs    []string  `json:"pairs"`
	Settings []Setting `json:"settings"` // what the hosts' files do not say
	// Differences are keys without a setting in which the hosts' files differ. Each host uses its
	// own value.
	Differences []Difference `json:"differences"`
	Hosts       []SiteHost   `json:"hosts"`
	// Problem says why this may not be the newest description.
	Problem string `json:"problem,omitempty"`
}

// Setting is a key that has one value on all hosts, whatever their files say.
type Setting struct {
	Pair    string    `json:"pair,omitempty"` // absent for keys of the whole site
	Key     string    `json:"key"`
	Value   string    `json:"value"`             // without secrets
	Pending bool      `json:"pending,omitempty"` // it waits for the guest's next start
	Time    time.Time `json:"time,omitzero"`     // of the change
	Node    string    `json:"node,omitempty"`    // on which it was made
	By      string    `json:"by,omitempty"`
	// Effect is in the answer to a change: at-once, next-copy, next-start or new-secondary.
	Effect string `json:"effect,omitempty"`
}

// Difference is a key in which the files of hosts differ.
type Difference struct {
	Pair   string            `json:"pair,omitempty"`
	Key    string            `json:"key"`
	Values map[string]string `json:"values"` // by node
}

// SiteHost is what one host has made of the description.
type SiteHost struct {
	Node     string `json:"node"`
	Revision uint64 `json:"revision"` // that it has; 0 if it was not reached
	// Unreached says why the host was not reached. It catches up when it is back.
	Unreached string `json:"unreached,omitempty"`
	// Open are conflicts, and changes that the host has not applied. It keeps trying the latter.
	Open []ConfigChange `json:"open,omitempty"`
	// Warnings are what the host has found in its trial of this change, and is no reason to refuse
	// it.
	Warnings []string `json:"warnings,omitempty"`
	// NewSecondary says, in the answer to a trial, why the change would cost the VM its secondary.
	NewSecondary string `json:"new_secondary,omitempty"`
	// Deleted are the files that the host has deleted for this change.
	Deleted []string `json:"deleted,omitempty"`
	// Kept are the files of a removed VM that stay on the host, each with the reason.
	Kept map[string]string `json:"kept,omitempty"`
	// Entry and Free are, in the answer to a new entry, the host's form of it and the bytes that
	// are free for its images.
	Entry string `json:"entry,omitempty"`
	Free  int64  `json:"free,omitempty"`
	// Files tells, in the answer to a trial, which of the VM's new files the host has.
	Files map[string]bool `json:"files,omitempty"`
	// Fetching says how far the host is with a CD image that it gets from another one.
	Fetching string `json:"fetching,omitempty"`
}

// SiteChange changes one guest, or the keys of the whole site. All of it is done, or nothing.
type SiteChange struct {
	Pair string `json:"pair,omitempty"` // absent for notify, backup and api.listen
	// Set has values by key, such as "vm.memory": "4G". Lists are written as in YAML. For a key of
	// the site that names a file, the value is the file's content.
	Set     map[string]string `json:"set,omitempty"`
	Append  map[string]string `json:"append,omitempty"`   // items for the end of lists
	Unset   []string          `json:"unset,omitempty"`    // keys that get the value of the file again
	AddDisk string            `json:"add_disk,omitempty"` // size of a new, empty disk
	Remove  bool              `json:"remove,omitempty"`   // takes a deleted guest from all hosts
	Images  bool              `json:"images,omitempty"`   // with remove: its images are deleted too
	// RemoveDisk is the number of the last disk, which the VM loses at its next start. Its images
	// stay.
	RemoveDisk *int `json:"remove_disk,omitempty"`
	// AddCard has keys of network for a card that the VM gets at its next start. RemoveCard is like
	// RemoveDisk; -1 is the last card.
	AddCard    map[string]string `json:"add_card,omitzero"`
	RemoveCard *int              `json:"remove_card,omitempty"`
	// Once makes Set and Append last for one start. Then the former values are pending.
	Once bool `json:"once,omitempty"`
	// Entry is a new VM's, as a mapping in YAML. Its other hosts try it, and get it unless Check is
	// set. It goes with no other change, and only over the socket.
	Entry string `json:"entry,omitempty"`
	Check bool   `json:"check,omitempty"`
	// Here gives Entry to this host instead, which then starts the VM. With Check, all hosts try
	// it.
	Here bool `json:"here,omitempty"`
	// Thin allows a disk to be enlarged beyond the free space of a host.
	Thin bool `json:"thin,omitempty"`
	// Keep says that the entry in this host's file is a new guest, although it equals that of a
	// removed one.
	Keep bool `json:"keep,omitempty"`
	// AddHost names a connected host that is to carry every VM. It goes with no other change, and
	// only over the socket.
	AddHost string `json:"add_host,omitempty"`
	// HostAddress is, with AddHost, the IP address of a machine that is being set up under that
	// name. The request then only frees the name, if it is that of a removed host.
	HostAddress string `json:"host_address,omitempty"`
	// RemoveHost names a host to take out of the site, like AddHost. If VMs depend on it, or with
	// Check, nothing is changed: the answer has no revision, and the VMs are that host's open
	// changes.
	RemoveHost string `json:"remove_host,omitempty"`
	// Force removes a lost host although VMs depend on it.
	Force bool `json:"force,omitempty"`
	// RestoredID gives the VM the ID of the one whose backup it was restored from. It goes with no
	// other change.
	RestoredID string `json:"restored_id,omitempty"`
}

// SiteAnswer confirms a change: the witness and this host's disk have it.
type SiteAnswer struct {
	Revision uint64     `json:"revision"`
	Changed  []Setting  `json:"changed"` // the keys of the request, with their values now
	Hosts    []SiteHost `json:"hosts"`
	// NewSecondary says why the VM is unprotected until it has been copied again; absent if it
	// keeps its protection.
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
func (c *Client) Restart(ctx context.Context, pair string) (*PairStatus, error) {
	st := new(PairStatus)
	return st, c.do(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(pair)+"/restart", struct{}{}, st)
}
