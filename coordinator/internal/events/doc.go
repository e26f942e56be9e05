// Package events finds and keeps what colod events shows. The narrator finds the events of a VM,
// and the book keeps those of all hosts.
package events
