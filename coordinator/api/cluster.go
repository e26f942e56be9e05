package api

import (
	"colod/coordinator/witness/registry"
)

// This file has the answer to GET /v1/cluster. "Cluster" means the whole site here, and not etcd's
// members. The registry is the part of the witness in which hosts publish facts about themselves
// and their VMs.

// Cluster is what one host knows of all hosts and VMs.
type Cluster struct {
	Node string `json:"node"` // host that answers
	// "registry" if the data are what all hosts have written to etcd, or "links" if they are what
	// the connected hosts have reported.
	Source string          `json:"source"`
	Nodes  []ClusterNode   `json:"nodes"`
	Pairs  []registry.Pair `json:"pairs"`
	// Hosts that the site must not cut off, also those that the registry lacks. Absent if the
	// answering host was removed.
	SiteHosts []string `json:"site_hosts,omitempty"`
	// Why the source is not the registry, although the site has a registry.
	Problem string `json:"problem,omitempty"`
}

// ClusterNode is one host, as the answering host sees it.
type ClusterNode struct {
	registry.Node
	// This host may connect with the answering host.
	Linked bool `json:"linked"`
	// This host is the answering host, or is connected with it.
	Up bool `json:"up"`
	// Network paths from the answering host to this host.
	Paths []PeerPath `json:"link_paths,omitempty"`
}
