package policy

import "strings"

// When says from when on a changed key is in force. The values are part of the API.
type When string

// Only a change of the kind NewSecondary costs a VM its protection.
const (
	// AtOnce keys are applied by the running daemon, within one checkpoint.
	AtOnce When = "at-once"
	// NextCopy keys apply when the VM is next copied to a secondary.
	NextCopy When = "next-copy"
	// NextStart keys are pending until the VM is started again.
	NextStart When = "next-start"
	// NewSecondary keys discard the secondary, and the VM is unprotected until it has been copied again.
	NewSecondary When = "new-secondary"
)

// Effect is what a change of a key does to a running VM.
type Effect struct {
	When When
	Why  string // why it cannot be in force at once
}

// effects has the class of each key in rules. A key that is AtOnce or NextCopy must be read from
// package live, or be handed on by driver.Reconfigure.
var effects = splitGroups(map[string]Effect{
	"mode epoch.interval epoch.latency_bound hold.min hold.max tolerances auto_protect":                    {When: AtOnce},
	"checkpoint.idle_interval checkpoint.dirty_limit checkpoint.max_pause checkpoint.max_slowdown_percent": {When: AtOnce},
	"checkpoint.timeout checkpoint.retrigger checkpoint.sync_timeout verify.every verify.rate vm.grace":    {When: AtOnce},
	"keep_slow_secondary start.order start.delay fencing.command fencing.timeout fencing.required":         {When: AtOnce},

	"nodes": {When: AtOnce},

	"notify.after notify.ignore notify.command notify.ca backup.to backup.keep backup.compress":      {When: AtOnce},
	"notify.mail.to notify.mail.from notify.mail.server notify.mail.tls notify.mail.user":            {When: AtOnce},
	"notify.mail.helo notify.mail.oauth_url notify.mail.oauth_client_id notify.mail.oauth_scope":     {When: AtOnce},
	"notify.mail.password_file notify.webhook.url notify.webhook.service notify.webhook.header_file": {When: AtOnce},
	"copy_rate api.listen " + tokenKeys: {When: AtOnce},

	"state.transport state.differences": {NextCopy, "the stream between the two QEMUs keeps the form with which it began"},

	"vm.machine vm.cpu vm.smp vm.memory vm.firmware vm.screen vm.agent vm.disk_bus vm.on_crash cdroms": {NextStart, "it is part of the VM's hardware"},
	"network.mac network.pci network.model network.mtu disks.serial disks.wwn":                         {NextStart, "it is part of the VM's hardware"},
	"vm.accel vm.allocator vm.args vm.kernel vm.initrd vm.append vm.boot_cd disks.zeros":               {NextStart, "QEMU gets it when it starts"},
	"network.bridge network.vlan network.isolated":                                                     {NextStart, "a running VM keeps its port on the bridge"},

	"disks.size":       {NewSecondary, "QEMU cannot enlarge a disk while it is replicated"},
	"state.encryption": {NewSecondary, "the secondary's QEMU cannot change its connections to the primary"},

	"vm.qemu vm.env vm.reach vm.nvram": {NewSecondary, "the secondary's QEMU gets it when it starts"},
	"name vm.adopt":                    {NewSecondary, "it decides who runs the VM's QEMUs"},
	"network.tap network.uplink disks.path disks.format disks.kind": {NewSecondary, "the secondary's QEMU has the device open"},
})

// FindEffect returns the class of a key. Its When is "" for a key without one.
func FindEffect(key string) Effect { return effects[normalizeKey(key)] }

// splitGroups returns a table by key, of one whose rows name several keys.
func splitGroups[T any](groups map[string]T) map[string]T {
	all := map[string]T{}
	for keys, row := range groups {
		for key := range strings.FieldsSeq(keys) {
			all[key] = row
		}
	}
	return all
}
