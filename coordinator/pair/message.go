package pair

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"colod/coordinator/arbiter"
	"colod/coordinator/internal/restart"
	"colod/internal/hardware"
	"colod/internal/site/identity"
)

// Message is what the machines of the two nodes say to each other. A
// message that is lost is repeated or made needless by the record; none of
// them gives anybody the right to speak.
type Message interface {
	// Kind is the message's name on the wire.
	Kind() string
	check() error
}

// Messages.
type (
	// Status tells where the sender stands. Sent at every change and at
	// every connection.
	Status struct {
		Boot       uint64 `json:"boot"` // run of colod
		State      State  `json:"state"`
		Role       Role   `json:"role"`
		Generation uint64 `json:"generation"` // of the record the sender knows
		HasVM      bool   `json:"has_vm"`
		Ready      bool   `json:"ready"`            // would prepare a secondary
		Paused     bool   `json:"paused,omitempty"` // the guest stands still by its operator's wish
		Session    string `json:"session,omitempty"`
		Reason     string `json:"reason,omitempty"`
		Cause      Cause  `json:"cause,omitempty"`     // of Reason; read it with findCause
		HostEnds   bool   `json:"host_ends,omitempty"` // the sender hands over and takes nothing new
		// Waived is the session whose secondary the sender was: its copy has ended, and it has not claimed the record and
		// will not by that session.
		Waived string `json:"waived,omitempty"`
		// Waives: asked to by Abort, the sender ends its copy of the guest and says so in Waived. Older releases do not.
		Waives bool `json:"waives,omitempty"`
		// Arbiter is the identity of the one that the sender asks; "" while that is not known.
		Arbiter string `json:"arbiter,omitempty"`
		// Former is the generation of the sender's record of a replaced arbiter, while the present one has none.
		Former uint64 `json:"former,omitempty"`
		// FormerArbiter is the identity of that arbiter. Only generations of the same one can be compared.
		FormerArbiter string `json:"former_arbiter,omitempty"`
		// AgeMS is for how many milliseconds the guest has run on the sender's node; 0: it does not, or as a secondary.
		AgeMS     int64 `json:"age_ms,omitempty"`
		ManyCards bool  `json:"many_cards,omitempty"` // the sender's colod protects guests with several network cards
		// Memory (bytes) and SMP are what the guest has that runs on the sender's node; set by its driver. Older releases do not say.
		Memory int64 `json:"memory,omitempty"`
		SMP    int   `json:"smp,omitempty"`
		// NetworkLost is how many of the guest's network cards no client reaches on the sender's node, and NetworkWhy says why.
		// NetworkKnown says that it was looked at; older releases do not.
		NetworkKnown bool   `json:"network_known,omitempty"`
		NetworkLost  int    `json:"network_lost,omitempty"`
		NetworkWhy   string `json:"network_why,omitempty"`
		// Maintenance as the sender knows it; the one with the higher
		// revision counts. 0: never heard of.
		MaintenanceRev uint64 `json:"maintenance_rev,omitempty"`
		Maintenance    bool   `json:"maintenance,omitempty"`
		MaintenanceWhy string `json:"maintenance_why,omitempty"`
		// Damage is how the disks of the sender's secondary are damaged; "" if nothing is known of that. Older releases do not say.
		Damage string `json:"damage,omitempty"`
		// CopyCrashed is the CrashKind of the secondary's guest as the sender knows it; "" if it is well. Older releases do not say.
		CopyCrashed string `json:"copy_crashed,omitempty"`
		// Reboots is how often the guest was rebooted lately because it had crashed.
		Reboots int `json:"reboots,omitempty"`
		// Images is why the sender will not start the guest from its disks; see the event Images. Older releases do not say.
		Images string `json:"images,omitempty"`
		// Identity is the sender's installation, and the history of its disks. Older releases do not say.
		Identity *identity.Report `json:"identity,omitempty"`
		// Wish is the restart that is under way, and Restarts says that the sender is about to start the guest for it. Older releases do not say.
		Wish     *restart.Wish `json:"wish,omitempty"`
		Restarts bool          `json:"restarts,omitempty"`
	}
	// Prepare asks a standby for a secondary. Guest is a fingerprint of what
	// the guest sees; Secret is the session's, made by the speaker's driver,
	// as are NoTunnels, the guest's NIC offers no segmentation of tunnels,
	// Machine, the versioned machine type that the guest runs on, CDROMs, the
	// sizes of its CDs' images in bytes, 0 for unknown ones, and Variables,
	// that of its UEFI variables, 0 for a guest without. Disks are the sizes
	// that its disks have now; where these are not those of the configuration,
	// GuestNow is the fingerprint with them. CPU is the model with the flags that
	// the VM was launched with, and Accel is kvm or tcg; earlier releases do not say.
	// Doubtful says that an operator had the guest started from disks that may not
	// be the newest, or that those of the standby are damaged: they are kept until the
	// copy is whole. KeepFormer says that the speaker's disks are the damaged ones: those
	// of the standby are kept for good. Overwrite is an operator's word that they are overwritten
	// if they cannot be kept.
	Prepare struct {
		Session    string  `json:"session"`
		Generation uint64  `json:"generation"`
		Guest      string  `json:"guest"`
		Secret     string  `json:"secret,omitempty"`
		NoTunnels  bool    `json:"no_tunnels,omitempty"`
		Machine    string  `json:"machine,omitempty"`
		CDROMs     []int64 `json:"cdroms,omitempty"`
		Variables  int64   `json:"variables,omitempty"`
		Disks      []int64 `json:"disks,omitempty"`
		Data       []int64 `json:"data,omitempty"` // about how many bytes a copy of each disk takes
		GuestNow   string  `json:"guest_now,omitempty"`
		Doubtful   bool    `json:"doubtful,omitempty"`
		KeepFormer bool    `json:"keep_former,omitempty"`
		Overwrite  bool    `json:"overwrite,omitempty"`
		Memory     int64   `json:"memory,omitempty"`
		SMP        int     `json:"smp,omitempty"`
		CPU        string  `json:"cpu,omitempty"`
		Accel      string  `json:"accel,omitempty"`

		Vendor   string           `json:"vendor,omitempty"`   // of the primary's processor
		MTUs     []int            `json:"mtus,omitempty"`     // that its cards need
		Traits   hardware.Traits  `json:"traits,omitzero"`    // of the primary's machine
		Identity *identity.Report `json:"identity,omitempty"` // as in Status, which a spare has not got yet
	}
	// Prepared says that the secondary waits for the state.
	Prepared struct {
		Session string `json:"session"`
	}
	// Refused says why there is no secondary.
	Refused struct {
		Session string `json:"session"`
		Reason  string `json:"reason"`
		Cause   Cause  `json:"cause,omitempty"` // of Reason; read it with FindCause
		// Fetches says that the sender only lacks a CD image, which it is fetching. Earlier releases do not say.
		Fetches bool `json:"fetches,omitempty"`
	}
	// Armed says that the record names the receiver as standby.
	Armed struct {
		Session string         `json:"session"`
		Record  arbiter.Record `json:"record"`
	}
	// Abort ends a session.
	Abort struct {
		Session string `json:"session"`
		Reason  string `json:"reason"`
	}
	// PeerVMDied says that the sender's VM is no more, not on purpose.
	PeerVMDied struct {
		Session    string `json:"session"`
		Generation uint64 `json:"generation"`
		Reason     string `json:"reason"`
	}
	// HandOver asks the secondary to take over, as planned: the sender's
	// guest stands still, or is ended, and says nothing more. With Check it
	// only asks whether the secondary could: it answers Prepared or Refused. Such a
	// question has a Reason only after a fault.
	// Paused says that the sender's guest is paused, so that both nodes' disks are equal.
	HandOver struct {
		Check      bool   `json:"check,omitempty"`
		Paused     bool   `json:"paused,omitempty"`
		Session    string `json:"session"`
		Generation uint64 `json:"generation"`
		Reason     string `json:"reason"`
	}
	// PeerEnded says that the guest was ended on purpose.
	PeerEnded struct {
		Generation uint64 `json:"generation"`
		Reason     string `json:"reason"`
	}
	// COLOBroken says that the secondary is no longer fed, although its node is well. Hung says that its VM does not respond, so that it
	// could not take over either.
	COLOBroken struct {
		Session string `json:"session"`
		Reason  string `json:"reason"`
		Hung    bool   `json:"hung,omitempty"`
		Cause   Cause  `json:"cause,omitempty"` // of Reason; read it with findCause
	}
	// Reply says what became of a Request. Err is "" when it is fulfilled.
	Reply struct {
		Op    Op     `json:"op"`
		Err   string `json:"err,omitempty"`
		Cause Cause  `json:"cause,omitempty"` // of Err; read it with findCause
	}
	// Request passes an operator's wish on to the speaker.
	Request struct {
		Op Op `json:"op"`
		// GraceMS is for OpStop and OpDelete, in milliseconds.
		GraceMS int64  `json:"grace_ms,omitempty"`
		Target  string `json:"target,omitempty"` // for OpMigrate
		Role    Role   `json:"role,omitempty"`   // for OpMigrate
		On      bool   `json:"on,omitempty"`     // see Ask
		Force   bool   `json:"force,omitempty"`  // see Ask
		Wished  bool   `json:"wished,omitempty"` // see Ask
	}
)

// Kinds on the wire.
func (Status) Kind() string     { return "status" }
func (Prepare) Kind() string    { return "prepare" }
func (Prepared) Kind() string   { return "prepared" }
func (Refused) Kind() string    { return "refused" }
func (Armed) Kind() string      { return "armed" }
func (Abort) Kind() string      { return "abort" }
func (PeerVMDied) Kind() string { return "vm-died" }
func (HandOver) Kind() string   { return "hand-over" }
func (PeerEnded) Kind() string  { return "ended" }
func (COLOBroken) Kind() string { return "colo-broken" }
func (Reply) Kind() string      { return "reply" }
func (Request) Kind() string    { return "request" }

// Bounds of what a peer may say.
const (
	maxSession = 64
	maxReason  = 1024
	maxGuest   = 128
	maxToken   = 128
	maxNode    = 253
	maxCDROMs  = 64
	maxDisks   = 64
	maxMemory  = 64 << 40
	maxSMP     = 255
	maxCPU     = 8192
	maxCards   = 255
)

// checkSize checks the memory and the processors of a guest, 0 if they are not told.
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
	if m.AgeMS < 0 || m.AgeMS > longAge.Milliseconds()*1000 {
		return fmt.Errorf("age of the VM of %d ms is out of range", m.AgeMS)
	}
	if n := max(len(m.Arbiter), len(m.FormerArbiter)); n > maxToken {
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
	if len(m.Guest) > maxGuest || len(m.GuestNow) > maxGuest || len(m.Secret) > maxToken {
		return fmt.Errorf("VM fingerprint or secret of %d and %d bytes is too long", len(m.Guest), len(m.Secret))
	}
	if len(m.CDROMs) > maxCDROMs {
		return fmt.Errorf("%d CDs, at most %d allowed", len(m.CDROMs), maxCDROMs)
	}
	if len(m.Disks) > maxDisks {
		return fmt.Errorf("%d disks, at most %d allowed", len(m.Disks), maxDisks)
	}
	if m.Variables < 0 || m.Variables > 8<<20 { // as QEMU has it at most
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
	return errors.Join(checkSession(m.Session), m.Record.Check(m.Record.Pair))
}

func (m Abort) check() error { return errors.Join(checkSession(m.Session), checkReason(m.Reason)) }

func (m PeerVMDied) check() error {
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
	if m.Role > Secondary || len(m.Target) > maxNode {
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
		return decodeAs[PeerVMDied](body)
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
	dec := json.NewDecoder(bytes.NewReader(body))
	if err := dec.Decode(&m); err != nil {
		return nil, fmt.Errorf("decode %s: %w", m.Kind(), err)
	}
	if _, err := dec.Token(); err != io.EOF {
		return nil, fmt.Errorf("decode %s: something follows the message", m.Kind())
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
	for _, k := range []Role{NoRole, Speaker, Secondary} {
		if k.String() == string(b) {
			*r = k
			return nil
		}
	}
	return fmt.Errorf("role %q is not known", b)
}
