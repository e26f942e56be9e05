package report

import (
	"cmp"
	"maps"
	"slices"
)

// This file lists the causes that a report can name for a divergence, with the title and the advice
// that people read. Classify (classify.go) chooses the cause.

// Kinds of cause. They are part of the reports' JSON schema. The table advice below explains each
// kind.
const (
	KindHTTPDate      = "http-date"
	KindHTTPCookie    = "http-cookie"
	KindHTTPHeader    = "http-header"
	KindHTTPStatus    = "http-status"
	KindHTTP2Header   = "http2-header"
	KindSession       = "session-id"
	KindLogin         = "login"
	KindTLSHello      = "tls-hello"
	KindTLSRecord     = "tls-record"
	KindSSHKex        = "ssh-kex"
	KindSSHPacket     = "ssh-packet"
	KindDNSID         = "dns-id"
	KindDNSData       = "dns-data"
	KindTCPTimestamp  = "tcp-timestamp"
	KindTCPISN        = "tcp-isn"
	KindTCPOptions    = "tcp-options"
	KindEphemeralPort = "ephemeral-port"
	KindJSONField     = "json-field"
	KindCounter       = "counter"
	KindClock         = "clock"
	KindPlainData     = "plain-data"
	KindUnknownData   = "unknown-data"
	KindLength        = "length"
	KindClose         = "close"
	KindLag           = "secondary-lags"
	KindAhead         = "primary-silent"
	KindHeader        = "packet-header"
	KindProtocol      = "protocol"
	KindQueue         = "queue"
	KindLost          = "lost"
	KindManual        = "manual"
	KindTimer         = "timer"
	KindOrder         = "order"
	KindFileTime      = "file-time"
	KindSMBInterim    = "smb-interim"
	KindSMBLogin      = "smb-login"
	KindTLSDate       = "tls-date"
	KindTLSLength     = "tls-length"
	KindTLSTicket     = "tls-ticket"
	KindEncrypted     = "encrypted"
	KindStatistics    = "statistics"
	KindCompressed    = "compressed"
	KindGap           = "stream-gap"
)

// advice says what an operator can do about each kind. It names only remedies that a test follows
// (make test-advice).
var advice = map[string]struct{ title, advice string }{
	KindHTTPDate: {"HTTP Date header",
		"The two copies answered in different seconds. A tolerance with header: Date for this port removes it; the client gets the primary's date."},
	KindHTTPCookie: {"cookie of an HTTP response",
		"Each copy drew its own random cookie. This checkpoint keeps the data right: with a tolerance, a takeover would lose the session. Derive the cookie from the request instead, for example by signing."},
	KindHTTPHeader: {"HTTP response header",
		"Switch the header off in the server, if no client needs it. colod proposes a tolerance only for a time. For an identifier, this checkpoint keeps the data right."},
	KindHTTPStatus: {"HTTP status",
		"One copy refused or failed what the other one did, such as at a limit, at a timeout, or without a service that it needs. The VM's log shows why."},
	KindHTTP2Header: {"HTTP/2 headers",
		"Dates and identifiers, as in HTTP/1. HTTP/2 packs them, so that no tolerance finds them. Switch the header off in the server. If you cannot, let clients use HTTP/1.1, and follow the new reports."},
	KindSession: {"session identifier or token",
		"A random value that each copy draws itself. This checkpoint keeps the data right: with a tolerance, a takeover would lose the value. Derive it from the request instead, for example by signing."},
	KindLogin: {"login to a database",
		"The copies drew different random challenges. Each new connection can cost a checkpoint. Keep connections open, for example with a connection pool."},
	KindTLSHello: {"TLS handshake",
		"The copies drew different random numbers. After a checkpoint they mostly draw the same ones, but handshakes that overlap take them in another order. Keep connections open, or end TLS in front of the VM."},
	KindTLSRecord: {"TLS records",
		"The encrypted content differs, or the keys do. End TLS in front of the VM: the reports then show what differs."},
	KindSSHKex: {"ssh key exchange",
		"Each copy draws its own cookies and keys, so each ssh login can cost checkpoints. Log in less often, and run several commands in one session. ControlMaster helps less, because each new session can still differ."},
	KindSSHPacket: {"encrypted ssh packet",
		"Padding or the order of output differs. A checkpoint repairs it. Nothing needs to be done unless it is frequent."},
	KindDNSID: {"DNS query of the VM",
		"Each copy draws its own port and id for a query, so each query can cost a checkpoint. Cache names in the VM: give a forwarder or resolver a larger cache, and list fixed names in /etc/hosts."},
	KindDNSData: {"content of a DNS message",
		"The copies sent other records, or the same ones in another order. The marked bytes show which."},
	KindTCPTimestamp: {"TCP timestamp inside of another packet",
		"A tunnel in the VM carries TCP that cannot be translated. End the tunnel outside of the VM."},
	KindTCPISN: {"TCP sequence number inside of another packet",
		"A tunnel in the VM carries TCP that cannot be translated. End the tunnel outside of the VM."},
	KindTCPOptions: {"options of a SYN",
		"The network settings of the two copies differ: MTU, window scale or timestamps. They should be equal; find out what changed one of them. Or a connection of Multipath TCP began while the VM was unprotected, and costs checkpoints until it is closed. net.mptcp.enabled=0 in the VM prevents that."},
	KindEphemeralPort: {"ephemeral port",
		"The VM opens a connection, and each copy chose another local port. Keep the connection open, or with UDP the socket. Binding the client to a range of ports makes it worse."},
	KindJSONField: {"JSON field",
		"If the VM keeps the value, as it does an identifier or a token, this checkpoint keeps the data right. colod proposes a tolerance only for the present time, and for how long a request took."},
	KindCounter: {"counter",
		"The copies have counted differently. Numbers that are close come from serving the same requests in another order. A tolerance would be unsafe, because the VM keeps the number. Leave the number out of the response, or let fewer clients ask at once."},
	KindClock: {"time of day in the data",
		"The copies wrote different times. A tolerance hides that if both are equally long. Otherwise give the time a fixed number of digits, or leave it out."},
	KindPlainData: {"data",
		"colod has no proposal, because it cannot tell whether the VM remembers the marked value. A tolerance is safe only if the VM does not. Find what writes the value, and leave it out of the response if you can."},
	KindUnknownData: {"data, bytes not known",
		"The secondary's bytes were not there in time, so that only the range is known."},
	KindLength: {"length of a stream or datagram",
		"One copy sent more than the other. Numbers of different length, buffering, or compression do that."},
	KindClose: {"end of a connection",
		"One copy closed, reset or refused a connection, and the other did not. They reached a timeout or a limit at different moments."},
	KindLag: {"the secondary lags",
		"The secondary did not send the same in time. That does not prove a slow host: a boot, a timer or a random choice in the VM does it too. Raise hold.min and hold.max only if its host or the network between the hosts is slow. Lower them again if that does not help."},
	KindAhead: {"the primary is silent",
		"The secondary sent something that the primary did not send within a second. Timers and random choices in the VM do that, and so does a primary that stalls. Nothing needs to be done unless it is frequent."},
	KindHeader: {"header of a packet",
		"Fields that the VM sets differ, such as the next hop, the VLAN tag, TTL or options. One such checkpoint is normal when a router changes. If the VM is a load balancer, a scheduler that hashes the client's address lets both copies choose the same server."},
	KindProtocol: {"the protocol between the hosts",
		"The other host's messages contradict each other. Both hosts should run the same version; report this."},
	KindQueue: {"a limit was reached",
		"Too many frames, flows or bytes waited for the secondary. A burst of connections or data does that, and so does a slow secondary. If its host is busy, give it more CPU."},
	KindLost: {"frames were lost",
		"Output was gone before it could be compared, and a checkpoint repairs that. A host is overloaded only if its log says that the kernel dropped frames."},
	KindGap: {"gap in a TCP stream",
		"If the VM routes this stream, packets were lost on their way to it, and no host is at fault. If it routes nothing, look for dropped frames in the hosts' logs."},
	KindOrder: {"the copies served clients in another order",
		"Requests met at a lock, a queue or the scheduler, and each copy took another one first. Neither copy is slow, and only a checkpoint makes them equal again. Fewer clients at once make it rarer."},
	KindFileTime: {"time of a file",
		"Each copy stamps a file with its own clock, and SMB and NFS send these times with their responses. So writing a file costs checkpoints. Fewer and larger files cost less. Do not hide these times: clients check their caches with them."},
	KindSMBInterim: {"interim response of SMB",
		"A request took a little longer on one copy, which sent STATUS_PENDING first. In Samba, aio read size = 0 and aio write size = 0 stop this for reads and writes. The times of written files still differ."},
	KindSMBLogin: {"login to an SMB server",
		"The server sends its time and random numbers, so each login costs checkpoints. Keep shares mounted."},
	KindTLSDate: {"time inside TLS",
		"The keys are the same, and a few digits differ, as in the Date header of HTTP. No tolerance can look into TLS. End TLS in front of the VM, and then add the rule that colod report suggest prints. Both steps are needed."},
	KindTLSLength: {"TLS record of another length",
		"The copies encrypted different amounts of data: another response, other messages first, or a signature of another length. End TLS in front of the VM: the reports then show what differs."},
	KindTLSTicket: {"TLS session ticket",
		"Handshakes overlapped, so the copies put different random numbers into the ticket. Switching tickets off does not help with TLS 1.3. Keep connections open, or end TLS in front of the VM."},
	KindEncrypted: {"encrypted or compressed data",
		"colod cannot see what differs inside. Move the encryption, compression or tunnel in front of the VM. In a tunnel, even the identifiers and sequence numbers of the inner packets count."},
	KindCompressed: {"compressed HTTP response",
		"No tolerance works on compressed bytes. Let a proxy in front of the VM compress instead, and switch it off in the VM (nginx: gzip off). Then follow the new reports."},
	KindStatistics: {"statistics of a server",
		"Each copy measures its own time, memory and load, as in Redis's INFO. Each such response costs a checkpoint. Let monitoring ask less often, or only for sections without such figures, such as INFO keyspace."},
	KindManual: {"asked for", "An operator asked for a checkpoint."},
	KindTimer:  {"timer", "A periodic checkpoint: checkpoint.idle_interval."},
}

// Advice that replaces that of a kind; see chooseAdvice.
const (
	durationAdvice = "The server says how long the request took, and does not remember it. A tolerance hides that if both copies' numbers are equally long, " +
		"and the line is not split between two TCP segments. Otherwise leave the duration out of the response, if you can."
	identifierAdvice = "The value looks like an identifier that the VM keeps, such as a mail's queue ID. A tolerance would be unsafe: after a takeover, " +
		"clients would hold an identifier that the VM does not know. This checkpoint keeps the data right."
	bodyAdvice = "The body of the response differs too, and this header may only follow from it, as a checksum does. Without the header, the copies would still differ. " +
		"Find what differs in the body, and leave that out of the response if you can."
	quicAdvice = "UDP port 443 usually carries HTTP/3, whose encrypted packets differ between the copies, so that even one download costs many checkpoints. " +
		"No tolerance is safe there. Switch HTTP/3 off in the VM: HTTP/2 is used instead, and costs far fewer."
	storedTimeAdvice = "The copies wrote different times, and this service sends stored data. A tolerance would be unsafe: after a takeover, " +
		"clients could read another time than before. This checkpoint keeps the data right."
)

// Kinds are all kinds of cause.
func Kinds() []string { return slices.Sorted(maps.Keys(advice)) }

// NameKind returns the name that people read for a kind of cause. An unknown kind stays as it is.
func NameKind(kind string) string { return cmp.Or(advice[kind].title, kind) }

// NameCounts returns counts by kind under the names that people read.
func NameCounts(byKind map[string]uint64) map[string]uint64 {
	named := make(map[string]uint64, len(byKind))
	for kind, n := range byKind {
		named[NameKind(kind)] += n
	}
	return named
}

// cause makes the cause of a kind.
func cause(kind, field string, sure bool) Cause {
	a := advice[kind]
	return Cause{Kind: kind, Title: a.title, Field: Clean(field, maxField), Advice: a.advice, Sure: sure}
}
