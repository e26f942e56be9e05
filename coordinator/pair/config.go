package pair

import (
	"time"

	"colod/coordinator/pair/identity"
)

// Config configures a Machine. Durations of zero take the defaults. VM is the name of the VM, and
// Self is the name of this host.
type Config struct {
	VM, Self    string
	Peers       []string // the other hosts, in the order of the VM's list
	First       bool     // this host is the primary of a new VM
	Outside     bool     // Choose may find a host that is not in the list
	Fingerprint string   // fingerprint of the VM's hardware; must be equal on both hosts
	Cards       int      // network cards of the VM
	AutoProtect bool     // protect again without being asked
	// Fencing makes this host fence another host (the action Fence) before it takes that host's
	// place, unless that host is known to have given up. With FencingRequired, the VM's output
	// stays blocked until fencing has succeeded.
	Fencing, FencingRequired bool

	IdleInterval      time.Duration // longest time between checkpoints; 0 = no limit
	CheckpointTimeout time.Duration // time limit of a checkpoint, default 10 s
	Retrigger         time.Duration // wait before QEMU is asked again for a checkpoint, default 1 s
	SyncTimeout       time.Duration // limit for a copy that makes no progress, default 10 min
	StepTimeout       time.Duration // limit of each other step of a synchronisation, default 60 s
	// first wait before protecting again after a failure, default 1 s
	RetryMin   time.Duration
	RetryMax   time.Duration // longest such wait, default 60 s
	RecordPoll time.Duration // how often a waiting host reads the record, default 500 ms
	// how long a primary's host without QEMU waits for the secondary to take over, default 30 s
	TakeoverWait time.Duration
	// how long a secondary that was found at colod's start waits for the primary, and how long the
	// start of a VM waits for the other hosts; default 2 s
	AdoptWait time.Duration
	// how long the next synchronisation waits after the loss of a secondary, and after a takeover
	// for hosts that are not ready; default 500 ms
	SettleWait time.Duration
	// how long a secondary that no longer receives the VM's state waits for a message from the
	// primary, default 500 ms
	SuspectWait time.Duration
	// how long the steps of a planned change of roles may take each, and how long a new primary's
	// host waits for the former primary to end; default 5 s
	SwitchWait time.Duration
	// how long a stopping colod waits for a witness that does not answer, default 3 s
	QuitWait time.Duration
	// how long clients must have been unable to reach the VM before it moves to the other host,
	// default 1 s
	NetworkLoss time.Duration
	// how long a network must have worked again to count, default 10 s
	NetworkBack time.Duration
	// how often in a row an unprotected VM is started again after its QEMU died, default 3
	MaxRestarts int

	RebootCrashed bool // reset a VM that has crashed

	// Identity tracks this host's installation and the history of its disks. The pair machine feeds
	// the tracker, and the caller saves the tracker's reports. With nil the pair machine knows
	// hosts only by their names.
	Identity *identity.Tracker

	// Strict makes an illegal transition panic; for tests.
	Strict bool
}

func (c *Config) defaults() {
	def := func(d *time.Duration, v time.Duration) {
		if *d == 0 {
			*d = v
		}
	}
	def(&c.CheckpointTimeout, 10*time.Second)
	def(&c.Retrigger, time.Second)
	def(&c.SyncTimeout, 10*time.Minute)
	def(&c.StepTimeout, 60*time.Second)
	def(&c.RetryMin, time.Second)
	def(&c.RetryMax, 60*time.Second)
	def(&c.RecordPoll, 500*time.Millisecond)
	def(&c.TakeoverWait, 30*time.Second)
	def(&c.AdoptWait, 2*time.Second)
	def(&c.SettleWait, 500*time.Millisecond)
	def(&c.SuspectWait, 500*time.Millisecond)
	def(&c.SwitchWait, 5*time.Second)
	def(&c.QuitWait, 3*time.Second)
	def(&c.NetworkLoss, networkLoss)
	def(&c.NetworkBack, networkBack)
	if c.Identity == nil {
		c.Identity = identity.New(identity.Options{})
	}
	if c.MaxRestarts == 0 {
		c.MaxRestarts = 3
	}
}

// firstHost returns the host that is the primary of a new VM.
func (c *Config) firstHost() string {
	if c.First || len(c.Peers) == 0 {
		return c.Self
	}
	return c.Peers[0]
}
