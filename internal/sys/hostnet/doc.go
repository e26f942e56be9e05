// Package hostnet knows two parts of this host's network that can harm a VM: bonds, and connection
// tracking.
package hostnet
