package policy

import (
	"slices"
	"strings"

	"colod/internal/util/lazyre"
)

// rule says by which ways the value of a key may come, and what it may be.
type rule struct {
	ways  Way
	check func(c *check, key, item string) *Refusal // nil: all that package config accepts
	split func(value string) []string               // nil: the value is one item
}

const (
	byNobody Way = 0
	byHosts      = Description | Setting
	byAnyone     = byHosts | Operator
)

// rules has all keys of a VM, and the keys of a host that belong to the site. A key that is missing
// is refused. Give a new one a check if its value names a file or a program, or gets into QEMU's
// command line as text. disks and network stand for each disk and card.
// Each key also needs a class in effects.
var rules = splitGroups(map[string]rule{
	"vm.qemu vm.env fencing.command fencing.timeout fencing.required notify.command": {ways: byNobody},

	"name nodes network.tap network.uplink disks.format disks.kind vm.adopt": {ways: Description},
	"disks.path": {ways: Description, check: (*check).checkDisk},
	"vm.nvram":   {ways: Description, check: (*check).checkVariables},
	"vm.reach":   {ways: Description, check: refuseReach, split: splitList},

	"vm.append state.encryption": {ways: byHosts},
	"vm.kernel vm.initrd":        {ways: byHosts, check: (*check).checkKernel},
	"vm.args":                    {ways: byHosts, check: (*check).checkOption, split: splitArgs},

	"cdroms":     {ways: byAnyone, check: (*check).checkCD, split: splitList},
	"vm.agent":   {ways: byAnyone, check: (*check).checkAgent},
	"vm.machine": {ways: byAnyone, check: (*check).checkMachine},
	"vm.cpu":     {ways: byAnyone, check: checkCPU},

	"vm.accel vm.smp vm.memory vm.boot_cd vm.firmware vm.allocator vm.screen vm.disk_bus vm.on_crash vm.grace":      {ways: byAnyone},
	"network.bridge network.mac network.pci network.model network.mtu network.vlan network.isolated":                {ways: byAnyone},
	"disks.size disks.zeros disks.serial disks.wwn mode auto_protect tolerances epoch.interval epoch.latency_bound": {ways: byAnyone},
	"keep_slow_secondary": {ways: byAnyone},
	"hold.min hold.max verify.every verify.rate state.transport state.differences start.order start.delay": {ways: byAnyone},
	"checkpoint.idle_interval checkpoint.dirty_limit checkpoint.max_pause checkpoint.max_slowdown_percent": {ways: byAnyone},
	"checkpoint.timeout checkpoint.retrigger checkpoint.sync_timeout":                                      {ways: byAnyone},
	"notify.after notify.ignore notify.webhook.url notify.webhook.service backup.keep backup.compress":     {ways: Setting | Operator},
	"notify.mail.to notify.mail.from notify.mail.server notify.mail.tls notify.mail.user":                  {ways: Setting | Operator},
	"notify.mail.helo notify.mail.oauth_url notify.mail.oauth_client_id notify.mail.oauth_scope":           {ways: Setting | Operator},
	"notify.ca notify.mail.password_file notify.webhook.header_file" /* a setting has their content */ :    {ways: Setting | Operator},

	"api.listen " + tokenKeys: {ways: Setting},
	"copy_rate":               {ways: Setting | Operator},
	"backup.to":               {ways: Setting, check: checkBackupDir},
})

// tokenKeys stands for the keys of the API's tokens, which end in the token's name.
const tokenKeys = "api.tokens.*"

var deviceNumber = lazyre.New(`^(?:(disks)|(network)s)\[\d{1,2}\]\.`)

func normalizeKey(key string) string {
	if strings.HasPrefix(key, strings.TrimSuffix(tokenKeys, "*")) {
		return tokenKeys
	}
	return deviceNumber().ReplaceAllString(key, "$1$2.")
}

func findRule(key string) rule { return rules[normalizeKey(key)] }

// Allows reports whether any value of a key may come this way.
func Allows(way Way, key string) bool { return findRule(key).ways&way != 0 }

// IsListed reports whether somebody has decided by which ways a key may come.
func IsListed(key string) bool {
	_, listed := rules[normalizeKey(key)]
	return listed
}

func refuseReach(*check, string, string) *Refusal {
	return &Refusal{Why: "would widen the confinement of QEMU"}
}

var cpuModel = lazyre.New(`^[\w.+=, -]+$`)

// checkCPU needs no list of features, because no property of a processor names a file.
func checkCPU(_ *check, _, value string) *Refusal {
	if cpuModel().MatchString(value) {
		return nil
	}
	return &Refusal{Why: "is no CPU model with features"}
}

// checkAgent keeps colod from talking to another socket than one on which the VM's QEMU listens.
func (c *check) checkAgent(_, value string) *Refusal {
	if value == "true" {
		return nil
	}
	for _, item := range splitArgs(c.given["vm.args"]) {
		if option, text := cutOption(item); option == "-chardev" {
			all := parseProperties(text, "backend")
			if slices.Contains(all, property{"backend", "socket"}) && slices.Contains(all, property{"path", value}) && isOn(all, "server") {
				return nil
			}
		}
	}
	return &Refusal{Why: "is no socket that vm.args define (true gives the VM a port for its agent)"}
}

// IsNewer reports whether release 0011e8a6 does not know a key.
func IsNewer(key string) bool {
	return strings.HasPrefix(key, "start.") || key == "keep_slow_secondary" || key == "copy_rate" || key == "vm.boot_cd"
}
