package stories

import (
	"context"
	"encoding/json"
	"net/http"
	"path/filepath"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
)

// This file defines the machines on which a story (doc.go) is played, and reads their status for
// the player (play.go). A marker is a text that the VM saves on a disk, so that a loss of data
// shows.

// Witness is the name of the witness among the machines.
const Witness = "w"

// Hosts are the other machines. The VM begins on the first one.
var Hosts = []string{"a", "b"}

// Site is two hosts and a witness with one VM, which has one raw disk and is being protected.
type Site interface {
	VM() string
	// Dir is the data of the witness, or a host's directory. That has colod.yaml, the socket
	// r/api.sock, and its storage fs with the directory state and the images, first disk.raw.
	Dir(machine string) string
	SwitchOn(machine string)
	CutPower(machine string)
	ShutDown(host string)
	// ListImages returns the images that QEMU has open on a host.
	ListImages(host string) []string
	// Write has the VM on a host save one marker on each disk, and reports whether a client was
	// told so.
	Write(host string, n int, markers []string) bool
	// Cache gives the VM a marker that it saves on its first disk when it shuts down.
	Cache(host string, n int, marker string)
}

// Volumes is a Site that can copy a host's whole file system, with the inodes and all times.
type Volumes interface {
	CopyStorage(host string, back bool)
}

// status is what a host reports. Its state is empty if colod does not answer.
type status struct {
	State, Role, Reason, Ended string
	Disks                      struct {
		Parted, Damaged string
		Kept            []struct{ Path string }
	}
}

func (p *player) socket(host string) string { return filepath.Join(p.site.Dir(host), "r", "api.sock") }

func (p *player) client(host string) *api.Client { return api.NewClient(p.socket(host)) }

func (p *player) readStatus(host string) status {
	if p.off[host] {
		return status{}
	}
	ctx, cancel := context.WithTimeout(p.t.Context(), 10*time.Second)
	defer cancel()
	resp, err := p.client(host).Open(ctx, http.MethodGet, "/v1/status", nil)
	if err != nil {
		return status{Reason: err.Error()}
	}
	defer resp.Body.Close()
	var answer struct{ Pairs []status }
	if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil || len(answer.Pairs) == 0 {
		return status{Reason: "the status has no VM"}
	}
	st := answer.Pairs[0]
	if st.State == "checkpointing" {
		st.State = "protected"
	}
	return st
}

// look reads the status of both hosts.
func (p *player) look() {
	for _, host := range Hosts {
		p.seen[host] = p.readStatus(host)
	}
}

func (p *player) isProtected() bool {
	return p.seen["a"].State == "protected" && p.seen["b"].State == "protected"
}

func (p *player) isParted() bool { return p.seen["a"].Disks.Parted+p.seen["b"].Disks.Parted != "" }

// awaitsDiskChoice reports whether a host asks a person with which of the differing disks the VM
// is to continue.
func (p *player) awaitsDiskChoice() bool {
	return strings.Contains(p.seen["a"].Reason+p.seen["b"].Reason, "does not take over. To continue with its disks")
}

// cannotKeep reports whether the status asks a person about an image that can neither be kept nor
// overwritten.
func (p *player) cannotKeep() bool {
	return strings.Contains(p.seen["a"].Reason, pair.CannotKeep) && strings.Contains(p.seen["b"].Reason, pair.CannotKeep)
}

// hasRefused is cannotKeep between two attempts. The next one may succeed.
func (p *player) hasRefused() bool {
	return p.cannotKeep() && p.seen["a"].State != "syncing" && p.seen["b"].State != "syncing"
}

// findPrimary returns the host that runs the VM, and its images.
func (p *player) findPrimary() (host string, images []string) {
	for _, host := range Hosts {
		if p.seen[host].Role != "speaker" {
			continue
		}
		if images := p.site.ListImages(host); len(images) > 0 {
			return host, images
		}
	}
	return "", nil
}

func other(host string) string { return map[string]string{"a": "b", "b": "a"}[host] }
