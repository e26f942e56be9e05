// Package events produces and stores the timeline that colod events shows. A [Narrator] finds what
// has happened to one VM on this host, and the [Book] stores the entries of all hosts. [Shared]
// keeps that book equal on all hosts, and records when a host or the witness comes and goes.
package events
