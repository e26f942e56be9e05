package lossy

import (
	"fmt"
	"slices"
	"strings"

	"colod/bench/rig"
	"colod/deploy/lab/transfer"
)

// This file lists the cases of the benchmark on a bad line. The line is the emulated link between
// the client and the VM (deploy/lab/line). The cross is the table of each kind of transfer, over
// IPv4 and IPv6, with each fault of the line. A cell is one such combination.

// plainLine loses nothing, because its queue has no limit.
const plainLine = "rate=20mbit,rtt=20ms"

// usualLine also loses what does not fit into its queue.
const usualLine = plainLine + ",queue=30ms"

// The cases that are not part of the cross, by the names that -case takes.
const (
	routerCase = "lossy-router"
	uploadCase = "lossy-upload"
	dnsCase    = "dns-forwarder"
	crossCase  = "cross" // all of it
)

// Their titles in the results.
const (
	RouterTitle  = "Routed download at 0.5 % loss"
	UploadTitle  = "Upload at 2 % loss"
	DNSTitle     = "DNS forwarder, 1 asker"
	BusyDNSTitle = "DNS forwarder, 8 askers"
)

// Fault is what is wrong with the line in a cell of the cross.
type Fault struct {
	name, Title string
	line        string
}

// Faults are the columns of the cross.
var Faults = []Fault{
	{"loss", "1 % loss", usualLine + ",loss=1%"},
	{"queue", "a full queue", plainLine + ",queue=10ms"},
	{"reorder", "1 % reordered", usualLine + ",reorder=1%"},
	{"duplicate", "1 % duplicated", usualLine + ",duplicate=1%"},
}

// NameCell returns the title of a cell of the cross.
func NameCell(spec transfer.Spec, f Fault) string { return fmt.Sprintf("%s, %s", spec, f.Title) }

// stream is a case that measures one TCP connection.
type stream struct {
	title  string
	spec   transfer.Spec
	line   string
	isCell bool // of the cross
}

// listDimensions returns the names that select kinds, faults and versions of IP in the cross.
func listDimensions() (kinds, faults, families []string) {
	for _, k := range transfer.Kinds {
		kinds = append(kinds, string(k))
	}
	for _, f := range Faults {
		faults = append(faults, f.name)
	}
	return kinds, faults, []string{"ipv4", "ipv6"}
}

func listCases() []string {
	kinds, faults, families := listDimensions()
	return slices.Concat([]string{routerCase, uploadCase, dnsCase, crossCase}, kinds, faults, families)
}

// chooseStreams returns what -case asks for. In the cross, a dimension that it does not name is
// whole.
func chooseStreams(o rig.Options) (chosen []stream) {
	if o.Wants(routerCase) {
		chosen = append(chosen, stream{title: RouterTitle, spec: transfer.Spec{Kind: transfer.Routed}, line: usualLine + ",loss=0.5%"})
	}
	if o.Wants(uploadCase) {
		chosen = append(chosen, stream{title: UploadTitle, spec: transfer.Spec{Kind: transfer.Upload}, line: usualLine + ",loss=2%"})
	}
	kinds, faults, families := listDimensions()
	if !slices.ContainsFunc(slices.Concat([]string{crossCase}, kinds, faults, families), o.Wants) {
		return chosen
	}
	wants := func(dimension []string, name string) bool {
		return o.Wants(name) || !slices.ContainsFunc(dimension, o.Wants)
	}
	for _, spec := range transfer.ListSpecs() {
		for _, f := range Faults {
			if wants(kinds, string(spec.Kind)) && wants(faults, f.name) && wants(families, strings.ToLower(spec.Family())) {
				chosen = append(chosen, stream{NameCell(spec, f), spec, f.line, true})
			}
		}
	}
	return chosen
}
