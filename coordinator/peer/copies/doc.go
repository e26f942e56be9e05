// Package copies decides in which order a host copies its VMs to other hosts, and how fast.
package copies
