package compare

// Parts of the detail of a [Divergence]. Reports store the detail, and package report finds a cause
// by these texts, so none of them may change.
const (
	// DetailNotOpened is in the detail if only the primary has opened a connection.
	DetailNotOpened = "does not open the connection"
	// DetailHeader begins the detail if two datagrams differ in their IP header.
	DetailHeader = "TTL, TOS"
	// DetailEnvelope begins the detail if two frames differ in another field of their headers.
	DetailEnvelope = "the headers differ: "
	// DetailLaterSegments is the detail if the next segments differ as well.
	DetailLaterSegments = "later segments differ too"
	// DetailSecondaryFault is the detail if the secondary's host has found the divergence by itself.
	DetailSecondaryFault = "reported by the secondary's node"

	// detailMultipath is the detail if a connection's output waits because it uses Multipath TCP.
	detailMultipath = "the connection uses Multipath TCP, so its output waits for checkpoints"
)
