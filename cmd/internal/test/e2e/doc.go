// Package e2e holds colod's end-to-end tests: real protected VMs in QEMU, real daemons in network
// namespaces, real clients, and faults at random instants. They need root and what 'make setup'
// installs.
//
// Two tests run at once (lanes_test.go). One protected VM serves all tests that can share it. Those
// tests stand in files named shared_*, and follow each other.
//
// By default each campaign runs a few rounds; with COLOD_LONG=1 ('make
// test-long') it runs in full and prints its figures.
package e2e
