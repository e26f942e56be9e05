package pair

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"colod/coordinator/pair/identity"
	"colod/coordinator/pair/restart"
	"colod/coordinator/witness"
	"colod/internal/hardware"
)

// This file has the protocol between the pair machines of a VM's hosts. A session is one copy of
// the VM to a secondary, and the protection that follows. It begins with Prepare, Prepared and
// Armed. The record is the ownership record, and its generation grows with each write. To claim the
// record is to try to write the own host into it as the only one.
//
// A Cause is the kind of a reason, by which code decides (cause.go). A spare is a host that may run
// a secondary although the VM does not list it. e72ed8ef is an older release of colod that another
// host may still run.

// Message is what the pair machines of a VM's hosts send to each other. A lost message is repeated,
// or the ownership record makes it unnecessary. No message makes a host the primary: only the
// record does.
type Message interface {
	// Kind is the message's name on the wire.
	Kind() string
	check() error
}

// Messages.
type (
	// Status reports the sender's state. It is sent at every change and on every new connection.
	Status struct {
		Boot       uint64 `json:"boot"` // identifies the run of colod
		State      State  `json:"state"`
		Role       Role   `json:"role"`
		Generation uint64 `json:"generation"` // of the record the sender knows
		HasQEMU    bool   `json:"has_vm"`
		Ready      bool   `json:"ready"`            // would prepare a secondary
		Paused     bool   `json:"paused,omitempty"` // an operator has paused the VM
		Session    string `json:"session,omitempty"`
		Reason     string `json:"reason,omitempty"`
		Cause      Cause  `json:"cause,omitempty"` // of Reason
		// the sender's host is shutting down: it hands its VMs over and accepts no new copy
		HostEnds bool `json:"host_ends,omitempty"`
		// Waived is a session in which the sender ran the secondary. Its copy has ended, it has not
		// claimed the record, and it will not claim the record for that session.
		Waived string `json:"waived,omitempty"`
		// Waives is always set. Without it, a host of e72ed8ef would ask for no waiver, and would
		// not wait for the sender to name its witness.
		Waives bool `json:"waives,omitempty"`
		// Witness is the identity of the witness that the sender uses; "" while that is not known.
		Witness string `json:"arbiter,omitempty"`
		// Former is the generation of the sender's record of a replaced witness, while the present
		// witness has no record.
		Former uint64 `json:"former,omitempty"`
		// FormerWitness is the identity of the replaced witness. Only generations of the same
		// witness can be compared.
		FormerWitness string `json:"former_arbiter,omitempty"`
		// AgeMS is for how many milliseconds the VM has run on the sender's host. It is 0 if the VM
		// does not run there, or runs as a secondary.
		AgeMS int64 `json:"age_ms,omitempty"`
		// ManyCards is always set. Without it, a host of e72ed8ef would blame each refusal on the
		// VM's second network card.
		ManyCards bool `json:"many_cards,omitempty"`
		// KnowsOrderly is always set. A host of e72ed8ef lacks it, and ignores Request.Orderly.
		KnowsOrderly bool `json:"knows_orderly,omitempty"`
		// Memory (bytes) and SMP are the memory and the processors of the VM that runs on the
		// sender's host. The sender's driver sets them.
		Memory int64 `json:"memory,omitempty"`
		SMP    int   `json:"smp,omitempty"`
		// NetworkLost is how many of the VM's network cards no client reaches on the sender's host,
		// and NetworkWhy says why. NetworkKnown says that the sender has checked this.
		NetworkKnown bool   `json:"network_known,omitempty"`
		NetworkLost  int    `json:"network_lost,omitempty"`
		NetworkWhy   string `json:"network_why,omitempty"`
		// The state of maintenance as the sender knows it. The state with the higher revision
		// counts. Revision 0 means that the sender knows of none.
		MaintenanceRev uint64 `json:"maintenance_rev,omitempty"`
		Maintenance    bool   `json:"maintenance,omitempty"`
		MaintenanceWhy string `json:"maintenance_why,omitempty"`
		// Damage is how the disks of the sender's secondary are damaged; "" if no damage is known.
		Damage string `json:"damage,omitempty"`
		// CopyCrashed is the CrashKind of the secondary as the sender knows it; "" if the secondary
		// has not crashed.
		CopyCrashed string `json:"copy_crashed,omitempty"`
		// Reboots is how often the VM was rebooted lately because it had crashed.
		Reboots int `json:"reboots,omitempty"`
		// Images is why the sender will not start the VM from its disks; see the event Images.
		Images string `json:"images,omitempty"`
		// Identity is the sender's installation, and the history of its disks.
		Identity *identity.Report `json:"identity,omitempty"`
		// Wish is the restart that is under way, and Restarts says that the sender is about to
		// start the VM for it.
		Wish     *restart.Wish `json:"wish,omitempty"`
		Restarts bool          `json:"restarts,omitempty"`
	}
	// Prepare asks a ready host to start a secondary.
	//
	// Fingerprint identifies the hardware that the VM sees. Secret is the session's secret. The
	// primary's driver fills in Secret and the description of the running VM, which follows.
	//
	// NoTunnels says that the VM's network card offers no segmentation of tunnels. Machine is the
	// versioned machine type that the VM runs on. CDROMs are the sizes of its CD images in bytes, 0
	// for unknown sizes. Variables is the size of its UEFI variables, 0 for a VM without them.
	// Disks are the present sizes of its disks. If these differ from the configuration,
	// FingerprintNow is the fingerprint with the present sizes. CPU is the model with the flags
	// that QEMU was launched with, and Accel is kvm or tcg.
	//
	// Doubtful says that an operator had the VM started from disks that may not be the newest, or
	// that the receiver's disks are damaged. The receiver then keeps its old images until the copy
	// is complete. KeepFormer says that the primary's disks are the damaged ones, so the receiver
	// keeps its old images for good. Overwrite is an operator's permission to overwrite those
	// images if they cannot be kept.
	//
	// STORED FORMAT: a snapshot with memory describes its VM by this message, so no JSON name may
	// change.
	Prepare struct {
		Session        string  `json:"session"`
		Generation     uint64  `json:"generation"`
		Fingerprint    string  `json:"guest"`
		Secret         string  `json:"secret,omitempty"`
		NoTunnels      bool    `json:"no_tunnels,omitempty"`
		Machine        string  `json:"machine,omitempty"`
		CDROMs         []int64 `json:"cdroms,omitempty"`
		Variables      int64   `json:"variables,omitempty"`
		Disks          []int64 `json:"disks,omitempty"`
		Data           []int64 `json:"data,omitempty"` // about how many bytes a copy of each disk takes
		FingerprintNow string  `json:"guest_now,omitempty"`
		Doubtful       bool    `json:"doubtful,omitempty"`
		KeepFormer     bool    `json:"keep_former,omitempty"`
		Overwrite      bool    `json:"overwrite,omitempty"`
		Memory         int64   `json:"memory,omitempty"`
		SMP            int     `json:"smp,omitempty"`
		CPU            string  `json:"cpu,omitempty"`
		Accel          string  `json:"accel,omitempty"`

		Vendor string          `json:"vendor,omitempty"` // of the primary's processor
		MTUs   []int           `json:"mtus,omitempty"`   // that the VM's network cards need
		Traits hardware.Traits `json:"traits,omitzero"`  // of the primary's machine
		// digests of the beginning of each CD image; absent or "" if not known
		CDSamples []string `json:"cd_samples,omitempty"`
		// as in Status, which a spare has not received yet
		Identity *identity.Report `json:"identity,omitempty"`
	}
	// Prepared says that the secondary's QEMU waits for the VM's state.
	Prepared struct {
		Session string `json:"session"`
	}
	// Refused says why there is no secondary.
	Refused struct {
		Session string `json:"session"`
		Reason  string `json:"reason"`
		Cause   Cause  `json:"cause,omitempty"` // of Reason
		// Fetches says that the sender only lacks a CD image, which it is fetching.
		Fetches bool `json:"fetches,omitempty"`
	}
	// Armed says that the ownership record names the receiver as secondary.
	Armed struct {
		Session string         `json:"session"`
		Record  witness.Record `json:"record"`
	}
	// Abort ends a session.
	Abort struct {
		Session string `json:"session"`
		Reason  string `json:"reason"`
	}
	// PeerQEMUDied says that the sender's QEMU is gone, although nobody asked for a shutdown.
	PeerQEMUDied struct {
		Session    string `json:"session"`
		Generation uint64 `json:"generation"`
		Reason     string `json:"reason"`
	}
	// HandOver asks the secondary for a planned takeover. The sender's copy of the VM is paused or
	// ended, and sends no more output. With Check, the message only asks whether the secondary
	// could take over, and the answer is Prepared or Refused. Such a question has a Reason only
	// after a fault, and a host that is drained or shutting down does not refuse it then.
	// Paused says that the sender's copy is paused, so that the disks of both hosts are equal.
	HandOver struct {
		Check      bool   `json:"check,omitempty"`
		Paused     bool   `json:"paused,omitempty"`
		Session    string `json:"session"`
		Generation uint64 `json:"generation"`
		Reason     string `json:"reason"`
	}
	// PeerEnded says that the VM was ended on purpose.
	PeerEnded struct {
		Generation uint64 `json:"generation"`
		Reason     string `json:"reason"`
	}
	// COLOBroken says that the secondary no longer receives the primary's state, although its host
	// is healthy. Hung says that the secondary's QEMU does not respond, so that it could not take
	// over either.
	COLOBroken struct {
		Session string `json:"session"`
		Reason  string `json:"reason"`
		Hung    bool   `json:"hung,omitempty"`
		Cause   Cause  `json:"cause,omitempty"` // of Reason
	}
	// Reply says what became of a Request. Err is "" when it is fulfilled.
	Reply struct {
		Op    Op     `json:"op"`
		Err   string `json:"err,omitempty"`
		Cause Cause  `json:"cause,omitempty"` // of Err
	}
	// Request passes an operator's request on to the primary's host.
	Request struct {
		Op Op `json:"op"`
		// GraceMS is for OpStop and OpDelete, in milliseconds.
		GraceMS int64  `json:"grace_ms,omitempty"`
		Target  string `json:"target,omitempty"`  // for OpMigrate
		Role    Role   `json:"role,omitempty"`    // for OpMigrate
		On      bool   `json:"on,omitempty"`      // see Ask
		Force   bool   `json:"force,omitempty"`   // see Ask
		Wished  bool   `json:"wished,omitempty"`  // see Ask
		Orderly bool   `json:"orderly,omitempty"` // see Ask
	}
)

// Kinds on the wire.
func (Status) Kind() string       { return "status" }
func (Prepare) Kind() string      { return "prepare" }
func (Prepared) Kind() string     { return "prepared" }
func (Refused) Kind() string      { return "refused" }
func (Armed) Kind() string        { return "armed" }
func (Abort) Kind() string        { return "abort" }
func (PeerQEMUDied) Kind() string { return "vm-died" }
func (HandOver) Kind() string     { return "hand-over" }
func (PeerEnded) Kind() string    { return "ended" }
func (COLOBroken) Kind() string   { return "colo-broken" }
func (Reply) Kind() string        { return "reply" }
func (Request) Kind() string      { return "request" }

// Limits on the fields of a message from another host.
const (
	maxSession     = 64
	maxReason      = 1024
	maxFingerprint = 128
	maxToken       = 128
	maxHost        = 253
	maxCDROMs      = 64
	maxDisks       = 64
	maxMemory      = 64 << 40
	maxSMP         = 255
	maxCPU         = 8192
	maxCards       = 255
)

// checkSize checks the memory and the processors of a VM. Both are 0 if the sender has left them
// out.
func checkSize(memory int64, smp int) error {
	if memory < 0 || memory > maxMemory || smp < 0 || smp > maxSMP || (memory == 0) != (smp == 0) {
		return fmt.Errorf("a VM with %d bytes of memory and %d processors is out of range", memory, smp)
	}
	return nil
}

func checkSession(s string) error {
	if s == "" || len(s) > maxSession {
		return fmt.Errorf("session of %d bytes, 1 to %d allowed", len(s), maxSession)
	}
	for _, c := range []byte(s) {
		if (c < 'a' || c > 'z') && (c < '0' || c > '9') && c != '-' {
			return fmt.Errorf("session %q has characters other than a-z, 0-9 and dash", s)
		}
	}
	return nil
}

func checkReason(s string) error {
	if len(s) > maxReason {
		return fmt.Errorf("reason of %d bytes, at most %d allowed", len(s), maxReason)
	}
	return nil
}

func checkCause(c Cause) error {
	if len(c) > maxToken {
		return fmt.Errorf("cause of %d bytes, at most %d allowed", len(c), maxToken)
	}
	return nil
}

func (m Status) check() error {
	if _, ok := stateNames[m.State]; !ok {
		return fmt.Errorf("state %d is not known", m.State)
	}
	if m.Role > Secondary {
		return fmt.Errorf("role %d is not known", m.Role)
	}
	for _, s := range []string{m.Session, m.Waived} {
		if s == "" {
			continue
		}
		if err := checkSession(s); err != nil {
			return err
		}
	}
	// The limit of 1000 days is far above longAge, which a host reports for an unknown age.
	if m.AgeMS < 0 || m.AgeMS > longAge.Milliseconds()*1000 {
		return fmt.Errorf("age of the VM of %d ms is out of range", m.AgeMS)
	}
	if n := max(len(m.Witness), len(m.FormerWitness)); n > maxToken {
		return fmt.Errorf("identity of the witness of %d bytes, at most %d allowed", n, maxToken)
	}
	if len(m.CopyCrashed) > maxToken || m.Reboots < 0 || m.Reboots > 100*maxReboots {
		return fmt.Errorf("kind of crash of %d bytes or %d reboots are out of range", len(m.CopyCrashed), m.Reboots)
	}
	if m.NetworkLost < 0 || m.NetworkLost > maxCards {
		return fmt.Errorf("%d network cards that no client reaches are out of range", m.NetworkLost)
	}
	return errors.Join(checkReason(m.Reason), checkReason(m.MaintenanceWhy), checkReason(m.NetworkWhy), checkReason(m.Images), checkReason(m.Damage),
		checkCause(m.Cause), checkSize(m.Memory, m.SMP), m.Identity.Check(), m.Wish.Check())
}

func (m Prepare) check() error {
	if len(m.Fingerprint) > maxFingerprint || len(m.FingerprintNow) > maxFingerprint || len(m.Secret) > maxToken {
		return fmt.Errorf("VM fingerprint or secret of %d and %d bytes is too long", len(m.Fingerprint), len(m.Secret))
	}
	if len(m.CDROMs) > maxCDROMs {
		return fmt.Errorf("%d CDs, at most %d allowed", len(m.CDROMs), maxCDROMs)
	}
	if len(m.Disks) > maxDisks {
		return fmt.Errorf("%d disks, at most %d allowed", len(m.Disks), maxDisks)
	}
	if m.Variables < 0 || m.Variables > 8<<20 { // QEMU's own limit
		return fmt.Errorf("UEFI variables of %d bytes are out of range", m.Variables)
	}
	if m.Generation == 0 {
		return errors.New("generation 0")
	}
	if len(m.CPU) > maxCPU || strings.ContainsFunc(m.CPU, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("a CPU model of %d bytes is none of QEMU's", len(m.CPU))
	}
	if !slices.Contains([]string{"", "kvm", "tcg"}, m.Accel) {
		return fmt.Errorf("accelerator %q is not known", m.Accel)
	}
	return errors.Join(checkSession(m.Session), checkSize(m.Memory, m.SMP), m.Identity.Check())
}

func (m Prepared) check() error { return checkSession(m.Session) }

func (m Refused) check() error {
	return errors.Join(checkSession(m.Session), checkReason(m.Reason), checkCause(m.Cause))
}

func (m Armed) check() error {
	return errors.Join(checkSession(m.Session), m.Record.Check(m.Record.VM))
}

func (m Abort) check() error { return errors.Join(checkSession(m.Session), checkReason(m.Reason)) }

func (m PeerQEMUDied) check() error {
	return errors.Join(checkSession(m.Session), checkReason(m.Reason))
}

func (m HandOver) check() error {
	return errors.Join(checkSession(m.Session), checkReason(m.Reason))
}

func (m PeerEnded) check() error { return checkReason(m.Reason) }

func (m COLOBroken) check() error {
	return errors.Join(checkSession(m.Session), checkReason(m.Reason), checkCause(m.Cause))
}

func (m Reply) check() error {
	if !slices.Contains(Ops, m.Op) {
		return fmt.Errorf("operation %q is not known", m.Op)
	}
	return errors.Join(checkReason(m.Err), checkCause(m.Cause))
}

func (m Request) check() error {
	if !slices.Contains(Ops, m.Op) {
		return fmt.Errorf("operation %q is not known", m.Op)
	}
	if m.Role > Secondary || len(m.Target) > maxHost {
		return fmt.Errorf("role %d or target of %d bytes is out of range", m.Role, len(m.Target))
	}
	if m.GraceMS < 0 || m.GraceMS > 3600_000 {
		return fmt.Errorf("grace of %d ms is out of range", m.GraceMS)
	}
	return nil
}

// DecodeMessage reads a message of a kind; body is at most what the caller's
// framing allows. The error names what is wrong.
func DecodeMessage(kind string, body []byte) (Message, error) {
	switch kind {
	case "status":
		return decodeAs[Status](body)
	case "prepare":
		return decodeAs[Prepare](body)
	case "prepared":
		return decodeAs[Prepared](body)
	case "refused":
		return decodeAs[Refused](body)
	case "armed":
		return decodeAs[Armed](body)
	case "abort":
		return decodeAs[Abort](body)
	case "vm-died":
		return decodeAs[PeerQEMUDied](body)
	case "hand-over":
		return decodeAs[HandOver](body)
	case "reply":
		return decodeAs[Reply](body)
	case "ended":
		return decodeAs[PeerEnded](body)
	case "colo-broken":
		return decodeAs[COLOBroken](body)
	case "request":
		return decodeAs[Request](body)
	}
	return nil, fmt.Errorf("message kind %q is not known", kind)
}

func decodeAs[M Message](body []byte) (Message, error) {
	var m M
	if err := json.Unmarshal(body, &m); err != nil {
		return nil, fmt.Errorf("decode %s: %w", m.Kind(), err)
	}
	if err := m.check(); err != nil {
		return nil, fmt.Errorf("check %s: %w", m.Kind(), err)
	}
	return m, nil
}

// MarshalText writes the state's name.
func (s State) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText reads a state's name.
func (s *State) UnmarshalText(b []byte) error {
	for k, n := range stateNames {
		if n == string(b) {
			*s = k
			return nil
		}
	}
	return fmt.Errorf("state %q is not known", b)
}

// MarshalText writes the role's name.
func (r Role) MarshalText() ([]byte, error) { return []byte(r.String()), nil }

// UnmarshalText reads a role's name.
func (r *Role) UnmarshalText(b []byte) error {
	for _, k := range []Role{NoRole, Primary, Secondary} {
		if k.String() == string(b) {
			*r = k
			return nil
		}
	}
	return fmt.Errorf("role %q is not known", b)
}
