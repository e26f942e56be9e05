package pair

import (
	"time"

	"colod/internal/site/identity"
)

// Config configures a Machine. Durations of zero take the defaults.
type Config struct {
	Pair, Self  string
	Peers       []string // the other nodes, in the order of the pair's list
	First       bool     // this node is the speaker of a new pair
	Outside     bool     // Choose may find a node that is not in the list
	Guest       string   // fingerprint of what the guest sees; must be equal on both nodes
	Cards       int      // network cards of the guest
	AutoProtect bool     // protect again without being asked
	// Fencing: a node that is not known to have given up is fenced by Fence
	// before this one speaks in its stead. With FencingRequired nothing is
	// said here before that has worked.
	Fencing, FencingRequired bool

	IdleInterval      time.Duration // longest time between checkpoints; 0 = no limit
	CheckpointTimeout time.Duration // default 10 s
	Retrigger         time.Duration // default 1 s
	SyncTimeout       time.Duration // of a copy that comes no further, default 10 min
	StepTimeout       time.Duration // limit of each other step of a synchronisation, default 60 s
	RetryMin          time.Duration // first wait before protecting again after a failure, default 1 s
	RetryMax          time.Duration // longest such wait, default 60 s
	RecordPoll        time.Duration // how often a waiting node reads the record, default 500 ms
	TakeoverWait      time.Duration // how long a speaker without VM waits for the standby to take over, default 30 s
	AdoptWait         time.Duration // how long a secondary found at start waits for the speaker, and the start of a guest for the other nodes, default 2 s
	SettleWait        time.Duration // how long after a takeover the next synchronisation waits, so that clients are served first; default 500 ms
	SuspectWait       time.Duration // how long a secondary that is no longer fed waits for the speaker's word, default 500 ms
	SwitchWait        time.Duration // how long the steps of a planned change of roles may take each, default 5 s
	QuitWait          time.Duration // how long a colod that is to end waits for an arbiter that does not answer, default 3 s
	NetworkLoss       time.Duration // how long clients must not have reached the guest for it to go to the other node, default 1 s
	NetworkBack       time.Duration // how long a network must have worked again to count, default 10 s
	MaxRestarts       int           // launches in a row after deaths without a copy, default 3

	RebootCrashed bool // reset a guest that has crashed

	// Identity tracks this host's installation and the history of its disks. The machine feeds it,
	// and the caller saves its reports. With nil the machine knows only names.
	Identity *identity.Tracker

	// Strict makes an illegal move panic; for tests.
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

// firstNode returns the primary of a new pair.
func (c *Config) firstNode() string {
	if c.First || len(c.Peers) == 0 {
		return c.Self
	}
	return c.Peers[0]
}
