package qemucheck

import (
	"fmt"
	"strings"
)

// This file finds out that two versions of QEMU cannot protect a VM together, so that the primary's
// host names them as the cause and stops trying. COLO's protocol is not as stable as that of
// ordinary migration.
//
// A "copy" here is the first transfer of the running VM to a new secondary. A session identifies
// one such attempt. A series is a version of QEMU without its last number, such as 10.0.

// failuresToBlame is how many copies in a row QEMU has to end before the versions are blamed.
const failuresToBlame = 3

// VersionJudge remembers the first copies that QEMU has ended. The zero value is ready. It has no
// clock and no I/O, and is not safe for use by several goroutines.
type VersionJudge struct {
	hosts map[string]*failures
}

// failures are the copies to one host that QEMU has ended in a row.
type failures struct {
	Copy
	count     int
	cause     string
	explained bool // cause is the secondary's own error message
}

// Copy is one attempt to make a secondary.
type Copy struct {
	Session, Host      string
	Primary, Secondary string // versions of QEMU, such as 10.0.13; "" if not known
}

// CountFailure counts a copy that one of the two QEMUs has ended, if their versions are of
// different series.
func (j *VersionJudge) CountFailure(c Copy, cause string) {
	if series(c.Primary) == series(c.Secondary) || c.Primary == "" || c.Secondary == "" {
		return
	}
	f := j.hosts[c.Host]
	if f == nil || f.Primary != c.Primary || f.Secondary != c.Secondary {
		f = new(failures)
	}
	if j.hosts == nil {
		j.hosts = map[string]*failures{}
	}
	if !f.explained {
		f.cause = cause
	}
	f.Copy, f.count, j.hosts[c.Host] = c, f.count+1, f
}

// ExplainFailure takes the error with which a secondary has ended as the cause of the failure. That
// error often arrives after the primary has seen a broken connection, which explains nothing.
func (j *VersionJudge) ExplainFailure(host, session, cause string) {
	if f := j.hosts[host]; f != nil && f.Session == session {
		f.cause, f.explained = cause, true
	}
}

// Forget allows copies to a host again. It is called when a copy has succeeded, or when the host's
// colod has connected again.
func (j *VersionJudge) Forget(host string) { delete(j.hosts, host) }

// Refusal returns why a primary with the QEMU version primary is not copied to the host; "" if it
// may be.
func (j *VersionJudge) Refusal(host, primary string) string {
	f := j.hosts[host]
	if f == nil || f.count < failuresToBlame || f.Primary != primary {
		return ""
	}
	return fmt.Sprintf("QEMU %s there cannot take the VM from QEMU %s here, so colod has stopped trying after %d copies; "+
		"shut the VM down and start it with the same QEMU on both hosts, or install QEMU %s there and restart colod (a copy ended with: %s)",
		f.Secondary, primary, failuresToBlame, series(primary), f.cause)
}

// series is a version without its last number: releases of one series have the same protocol.
func series(version string) string {
	parts := strings.SplitN(version, ".", 3)
	return strings.Join(parts[:min(len(parts), 2)], ".")
}
