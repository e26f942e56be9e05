package replay

// Processor time of what the model does not run, in ms per MiB. The figures are from profiles of a pair
// on an AMD EPYC with QEMU 7.2, in checkpoints of 24 MiB.
const (
	QEMUWrites  = 0.45 // the primary's QEMU finds changed pages, and writes them to a socket
	QEMUReads   = 0.47 // the secondary's QEMU reads them into its cache
	QEMUFlushes = 0.2  // it copies them from there into the VM, after the transfer

	RelayReads  = 0.26 // from QEMU's socket
	relayWrites = 0.25 // to QEMU's socket
	TLSSends    = 0.7  // encryption and TCP
	tlsReceives = 0.75
	readsPages  = 0.21 // from the secondary's VM, with process_vm_readv

	// What TLS adds to QEMU's own channel, from migrations of 96 MiB with and without AES-128-GCM. QEMU
	// encrypts on the thread that writes the pages.
	qemuEncrypts = 1.3
	qemuDecrypts = 1.0
)

// Times in ms.
const (
	// Fixed is the pause of an idle VM.
	Fixed  = 4.0
	oneWay = 0.1 // between the hosts

	// These three are estimates. They keep small writes and hand-overs from being free.
	perWrite  = 0.01 // at least; the figures per MiB include the system calls of large writes
	perWakeUp = 0.02
	perLine   = 0.0003 // a fingerprint that is read from the secondary's VM
)

// WireAtGbit is the time of a MiB at 1 Gbit/s in ms, with the headers of TCP, IP and Ethernet.
const WireAtGbit = 8.9

// Sizes in bytes, as QEMU and package relay have them.
const (
	mib      = 1 << 20
	pageSize = 4096

	qemuPiece    = 128 << 10 // QEMU writes and reads so much at a time
	relayPiece   = 256 << 10 // copySize
	socketBuffer = 8 * mib   // of each unix socket, and the TCP window
	mostUnsent   = 512 << 10
	openingSize  = 16 << 10
	directMost   = 2 * mib
	storePages   = 64 * mib / pageSize
)

// cost returns the time of so many bytes.
func cost(bytes int, perMiB float64) float64 { return float64(bytes) / mib * perMiB }
