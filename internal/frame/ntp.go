package frame

const (
	ntpPort = 123
	ntpLen  = 48 // of a header (RFC 5905 section 7.3)
)

// NTP reports whether the frame is a message between a time server and its client, or between two
// servers. Each message holds random numbers or the time of day, so two copies never send the same
// message.
func (p *Parsed) NTP(buf []byte) bool {
	if p.Kind != KindUDP || p.SrcPort != ntpPort && p.DstPort != ntpPort || p.Len() < ntpLen {
		return false
	}
	version, mode := buf[p.Payload]>>3&7, buf[p.Payload]&7
	return version >= 1 && version <= 4 && mode >= 1 && mode <= 5 // others are questions to the program, or no NTP
}
