package report

// This file recognizes a divergence in encrypted or compressed bytes, above all in WireGuard.
// inWireGuard and inCiphertext are finders (classify.go): each looks at the Evidence, both copies'
// bytes around the first difference at e.At, and returns a cause and whether it applies.

// Types of WireGuard's messages. The two of a handshake come first.
const (
	wireGuardResponse = 2
	wireGuardData     = 4
)

// inWireGuard recognizes a message by its type, 1 to 4, and three zero bytes (WireGuard's white
// paper, section 5.4). A handshake goes on with the sender's random session index, and then a
// random key. Data are encrypted from byte 16 on, and what differs there cannot be seen.
func inWireGuard(e *Evidence) (Cause, bool) {
	b := e.Primary
	header := e.Stream == uint64(e.At) && len(b) >= 32 && b[0] >= 1 && b[0] <= 4 && b[1]|b[2]|b[3] == 0
	port := e.Flow.Service == "wireguard"
	found := port || header && looksRandom(b[16:min(len(b), 64)])
	if header && b[0] <= wireGuardResponse && e.At >= 4 {
		return cause(KindSession, "WireGuard handshake", port && e.At < 8), found
	}
	return cause(KindEncrypted, "", header && port && b[0] == wireGuardData && e.At >= 16), found
}

// inCiphertext keeps random bytes from being read as numbers or words.
func inCiphertext(e *Evidence) (Cause, bool) {
	from := max(0, min(e.At, len(e.Primary)-48))
	random := looksRandom(e.Primary[from:min(len(e.Primary), from+48)])
	if random && e.Flow.usesTLS() { // the record's header is out of sight
		return classifyTLSContent(e, len(e.Primary), false), true
	}
	return cause(KindEncrypted, "", false), random || e.Flow.Service == "quic"
}

// looksRandom reports whether b has few equal bytes, and too many that no text has.
func looksRandom(b []byte) bool {
	binary := 0
	for _, c := range b {
		if !isText(c) {
			binary++
		}
	}
	return len(b) >= 16 && 3*distinctBytes(b) >= 2*len(b) && 3*binary >= len(b)
}

func isText(c byte) bool { return c >= ' ' && c < 0x7f || c == '\t' || c == '\r' || c == '\n' }
