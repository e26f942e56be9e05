package report

import (
	"bytes"
	"encoding/binary"
)

// This file names the cause of a divergence in SMB, the protocol of Windows file shares. inSMB is a
// finder (classify.go): it looks at both sides, the two copies' bytes around the first difference
// at e.At, and returns a cause and whether it applies.

// The header of an SMB2 message (MS-SMB2 2.2.1). Over TCP, four bytes of length come before it.
const (
	smbMagic     = "\xfeSMB\x40\x00"
	smbEncrypted = "\xfdSMB"

	smbStatus    = 8
	smbCommand   = 12
	smbMessageID = 24
	smbSignature = 48
	smbHeaderLen = 64

	smbStatusPending = 0x103
)

// Commands of SMB2.
const (
	smbNegotiate    = 0
	smbSessionSetup = 1
	smbCreate       = 5
	smbClose        = 6
)

// inSMB names a difference in an SMB2 message.
func inSMB(e *Evidence) (Cause, bool) {
	n := min(len(e.Primary), len(e.Secondary))
	before := e.Primary[:min(n, e.At+4+len(smbMagic))] // the length in front may be what differs
	h := bytes.LastIndex(before, []byte(smbMagic))
	if h < 0 || h+smbHeaderLen > n || !bytes.HasPrefix(e.Secondary[h:], []byte(smbMagic)) {
		switch {
		case e.Flow.Service != "smb":
			return Cause{}, false
		case bytes.Contains(before, []byte(smbEncrypted)):
			return cause(KindEncrypted, "", false), true
		}
		return cause(KindFileTime, "", false), fileTimesAt(e.Primary, e.Secondary, e.At)
	}
	p, s := e.Primary[h:n], e.Secondary[h:n]
	pending := func(b []byte) bool { return binary.LittleEndian.Uint32(b[smbStatus:]) == smbStatusPending }
	command := binary.LittleEndian.Uint16(p[smbCommand:])
	switch {
	case pending(p) != pending(s):
		return cause(KindSMBInterim, "", true), true
	case !bytes.Equal(p[smbMessageID:smbMessageID+8], s[smbMessageID:smbMessageID+8]):
		return cause(KindOrder, "", !e.Flow.Outgoing), true // a response has the number of its request
	case command == smbNegotiate || command == smbSessionSetup:
		return cause(KindSMBLogin, "", true), true
	}
	at := e.At - h
	if at >= smbSignature && at < smbHeaderLen { // the signature only follows from the rest
		at = smbHeaderLen
		for at < len(p) && p[at] == s[at] {
			at++
		}
	}
	if fileTimesAt(p, s, at) {
		// Both responses have four times from their ninth byte on (2.2.14, 2.2.16).
		inTimes := (command == smbCreate || command == smbClose) && at >= smbHeaderLen+8 && at < smbHeaderLen+40
		return cause(KindFileTime, "", inTimes && !e.Flow.Outgoing), true
	}
	return cause(KindPlainData, "", false), true
}

// fileTimesAt reports whether the byte at belongs to a FILETIME on both sides: 100 ns since 1601,
// least significant byte first (MS-DTYP 2.3.3).
func fileTimesAt(p, s []byte, at int) bool {
	seconds := func(b []byte) int64 { return int64(binary.LittleEndian.Uint64(b)/1e7) - 11_644_473_600 }
	for from := max(0, at-4); from <= at && from+8 <= min(len(p), len(s)); from++ {
		if closeTimes(seconds(p[from:]), seconds(s[from:])) {
			return true
		}
	}
	return false
}

// closeTimes reports whether two numbers can be what two copies' clocks showed for the same event,
// in seconds since 1970: between 2014 and 2049, and at most a minute apart.
func closeTimes(a, b int64) bool {
	return min(a, b) >= 1.4e9 && max(a, b) < 2.5e9 && max(a, b)-min(a, b) <= 60
}
