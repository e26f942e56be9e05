package policy

import (
	"slices"
	"strings"

	"colod/internal/util/lazyre"
)

// This file has the one table that describes each key of the configuration: who may set the key,
// which values are accepted, and what a change does to a running VM.
//
// A Way (guard.go) is how a value comes to a host. Description is a VM's whole configuration from a
// backup, an import or another host. Setting is a value that all hosts of the site share, as from
// colod set. Operator is a setting that a client of the API over TLS asks for. effects.go has the
// effects.

// rule is the row of one key.
type rule struct {
	ways   Way    // by which a value may come, apart from the host's own file
	effect Effect // of a change on a running VM
	// perHost says that the key can be set for all hosts, but that their files may differ in it.
	// So an edit of one host's file stays on that host.
	perHost bool
	// content says that the key names a file. The site's settings hold the content of that file,
	// and each host writes its own copy.
	content bool
	// newer hides the key from the hosts of a release that does not know it, because they refuse
	// unknown keys. config.EncodePair leaves the key out, and the site's description stores it
	// apart. That is a stored format, so a key stays newer for good.
	newer bool
	check func(c *check, key, item string) *Refusal // nil: all that package config accepts
	split func(value string) []string               // nil: the value is one item
}

const (
	byNobody   Way = 0
	byHosts        = Description | Setting
	bySettings     = Setting | Operator
	byAnyone       = byHosts | Operator
)

// rules has one row for each key that package config lists for a VM or for a host. A key without a
// row is refused.
//
// A new key is newer. Give it a check if its value names a file or a program, or gets into QEMU's
// command line as text. A key that is in force AtOnce or with the NextCopy must be read from
// site.LiveEntry, or be handed on by Driver.Reconfigure.
var rules = map[string]rule{
	// The VM as a whole.
	"name":        {ways: Description, effect: newOwner},
	"description": {ways: byAnyone, effect: atOnce, newer: true},
	"nodes":       {ways: Description, effect: atOnce},
	"start.delay": {ways: byAnyone, effect: atOnce, newer: true},
	"start.order": {ways: byAnyone, effect: atOnce, newer: true},

	// Its machine and its QEMU.
	"vm.accel":     {ways: byAnyone, effect: newCommandLine, perHost: true},
	"vm.adopt":     {ways: Description, effect: newOwner},
	"vm.agent":     {ways: byAnyone, effect: newHardware, perHost: true, check: (*check).checkAgent},
	"vm.allocator": {ways: byAnyone, effect: newCommandLine, perHost: true},
	"vm.append":    {ways: byHosts, effect: newCommandLine, perHost: true},
	"vm.args":      {ways: byHosts, effect: newCommandLine, perHost: true, check: (*check).checkOption, split: splitArgs},
	"vm.boot_cd":   {ways: byAnyone, effect: newCommandLine, newer: true},
	"vm.cpu":       {ways: byAnyone, effect: newHardware, check: checkCPU},
	"vm.disk_bus":  {ways: byAnyone, effect: newHardware},
	"vm.env":       {ways: byNobody, effect: newProcess},
	"vm.firmware":  {ways: byAnyone, effect: newHardware},
	"vm.grace":     {ways: byAnyone, effect: atOnce},
	"vm.initrd":    {ways: byHosts, effect: newCommandLine, perHost: true, check: (*check).checkKernel},
	"vm.kernel":    {ways: byHosts, effect: newCommandLine, perHost: true, check: (*check).checkKernel},
	"vm.machine":   {ways: byAnyone, effect: newHardware, check: (*check).checkMachine},
	"vm.memory":    {ways: byAnyone, effect: newHardware},
	"vm.nvram":     {ways: Description, effect: newProcess, check: (*check).checkVariables},
	"vm.on_crash":  {ways: byAnyone, effect: newHardware},
	"vm.qemu":      {ways: byNobody, effect: newProcess},
	"vm.reach":     {ways: Description, effect: newProcess, check: refuseReach, split: splitList},
	"vm.screen":    {ways: byAnyone, effect: newHardware},
	"vm.smp":       {ways: byAnyone, effect: newHardware},

	// Its disks and CDs. "disks" stands for each disk.
	"cdroms":       {ways: byAnyone, effect: newHardware, perHost: true, check: (*check).checkCD, split: splitList},
	"disks.format": {ways: Description, effect: newDevice},
	"disks.kind":   {ways: Description, effect: newDevice},
	"disks.path":   {ways: Description, effect: newDevice, check: (*check).checkDisk},
	"disks.serial": {ways: byAnyone, effect: newHardware},
	"disks.size":   {ways: byAnyone, effect: newSize},
	"disks.wwn":    {ways: byAnyone, effect: newHardware},
	"disks.zeros":  {ways: byAnyone, effect: newCommandLine, perHost: true},

	// Its network cards. "network" stands for each card.
	"network.bridge":   {ways: byAnyone, effect: newPort, perHost: true},
	"network.isolated": {ways: byAnyone, effect: newPort},
	"network.mac":      {ways: byAnyone, effect: newHardware},
	"network.model":    {ways: byAnyone, effect: newHardware},
	"network.mtu":      {ways: byAnyone, effect: newHardware, perHost: true},
	"network.pci":      {ways: byAnyone, effect: newHardware},
	"network.tap":      {ways: Description, effect: newDevice},
	"network.uplink":   {ways: Description, effect: newDevice},
	"network.vlan":     {ways: byAnyone, effect: newPort},

	// Its protection.
	"auto_protect":                    {ways: byAnyone, effect: atOnce},
	"checkpoint.dirty_limit":          {ways: byAnyone, effect: atOnce},
	"checkpoint.idle_interval":        {ways: byAnyone, effect: atOnce},
	"checkpoint.max_pause":            {ways: byAnyone, effect: atOnce},
	"checkpoint.max_slowdown_percent": {ways: byAnyone, effect: atOnce},
	"checkpoint.retrigger":            {ways: byAnyone, effect: atOnce},
	"checkpoint.sync_timeout":         {ways: byAnyone, effect: atOnce},
	"checkpoint.timeout":              {ways: byAnyone, effect: atOnce},
	"epoch.interval":                  {ways: byAnyone, effect: atOnce},
	"epoch.latency_bound":             {ways: byAnyone, effect: atOnce},
	"hold.max":                        {ways: byAnyone, effect: atOnce},
	"hold.min":                        {ways: byAnyone, effect: atOnce},
	"keep_slow_secondary":             {ways: byAnyone, effect: atOnce, newer: true},
	"mode":                            {ways: byAnyone, effect: atOnce},
	"state.differences":               {ways: byAnyone, effect: nextCopy, perHost: true},
	"state.encryption":                {ways: byHosts, effect: newConnections},
	"state.transport":                 {ways: byAnyone, effect: nextCopy, perHost: true},
	"tolerances":                      {ways: byAnyone, effect: atOnce},
	"verify.every":                    {ways: byAnyone, effect: atOnce},
	"verify.rate":                     {ways: byAnyone, effect: atOnce},

	// Fencing, which a VM or a host can have.
	"fencing.command":  {ways: byNobody, effect: atOnce},
	"fencing.required": {ways: byNobody, effect: atOnce},
	"fencing.timeout":  {ways: byNobody, effect: atOnce},

	// The keys of a host that belong to the site. See SiteSections.
	"api.listen":                  {ways: Setting, effect: atOnce, perHost: true},
	tokenKeys:                     {ways: Setting, effect: atOnce, perHost: true},
	"backup.compress":             {ways: bySettings, effect: atOnce},
	"backup.keep":                 {ways: bySettings, effect: atOnce},
	"backup.to":                   {ways: Setting, effect: atOnce, check: checkBackupDir},
	"copy_rate":                   {ways: bySettings, effect: atOnce, perHost: true, newer: true},
	"notify.after":                {ways: bySettings, effect: atOnce},
	"notify.ca":                   {ways: bySettings, effect: atOnce, content: true},
	"notify.command":              {ways: byNobody, effect: atOnce},
	"notify.ignore":               {ways: bySettings, effect: atOnce},
	"notify.mail.from":            {ways: bySettings, effect: atOnce, perHost: true},
	"notify.mail.helo":            {ways: bySettings, effect: atOnce, perHost: true},
	"notify.mail.oauth_client_id": {ways: bySettings, effect: atOnce},
	"notify.mail.oauth_scope":     {ways: bySettings, effect: atOnce},
	"notify.mail.oauth_url":       {ways: bySettings, effect: atOnce},
	"notify.mail.password_file":   {ways: bySettings, effect: atOnce, content: true},
	"notify.mail.server":          {ways: bySettings, effect: atOnce},
	"notify.mail.tls":             {ways: bySettings, effect: atOnce},
	"notify.mail.to":              {ways: bySettings, effect: atOnce},
	"notify.mail.user":            {ways: bySettings, effect: atOnce},
	"notify.webhook.header_file":  {ways: bySettings, effect: atOnce, content: true},
	"notify.webhook.service":      {ways: bySettings, effect: atOnce},
	"notify.webhook.url":          {ways: bySettings, effect: atOnce},

	// The keys that are each host's own. They have no effect here, because no setting changes them.
	"accept.files":          {ways: byNobody},
	"accept.values":         {ways: byNobody},
	"api.cert":              {ways: byNobody},
	"api.client_ca":         {ways: byNobody},
	"api.key":               {ways: byNobody},
	"api.socket":            {ways: byNobody},
	"api.tokens":            {ways: byNobody},
	"domain":                {ways: byNobody},
	"heartbeat.interval":    {ways: byNobody},
	"heartbeat.timeout":     {ways: byNobody},
	"listen":                {ways: byNobody},
	"log.format":            {ways: byNobody},
	"log.level":             {ways: byNobody},
	"node":                  {ways: byNobody},
	"reports.context_bytes": {ways: byNobody},
	"reports.max_age":       {ways: byNobody},
	"reports.max_size":      {ways: byNobody},
	"reports.payload":       {ways: byNobody},
	"reports.rate":          {ways: byNobody},
	"run_dir":               {ways: byNobody},
	"spare.bridge":          {ways: byNobody},
	"spare.env":             {ways: byNobody},
	"spare.qemu":            {ways: byNobody},
	"spare.tap":             {ways: byNobody},
	"state_dir":             {ways: byNobody},
	"tls.ca":                {ways: byNobody},
	"tls.cert":              {ways: byNobody},
	"tls.key":               {ways: byNobody},
}

// tokenKeys stands for the keys of the API's tokens, which end in the token's name.
const tokenKeys = "api.tokens.*"

// SiteSections are the keys of a host that belong to the site. An item that ends in a dot stands
// for all keys that begin with it.
var SiteSections = []string{"notify.", "backup.", "copy_rate", "api.listen", "api.tokens."}

// IsOfSite reports whether a key of a host belongs to the site.
func IsOfSite(key string) bool {
	return slices.ContainsFunc(SiteSections, func(section string) bool {
		return key == section || strings.HasSuffix(section, ".") && strings.HasPrefix(key, section)
	})
}

var deviceNumber = lazyre.New(`^(?:(disks)|(network)s)\[\d{1,2}\]\.`)

// normalizeKey returns the name of a key's row in rules, such as disks.path for disks[1].path.
func normalizeKey(key string) string {
	if strings.HasPrefix(key, strings.TrimSuffix(tokenKeys, "*")) {
		return tokenKeys
	}
	return deviceNumber().ReplaceAllString(key, "$1$2.")
}

func findRule(key string) rule { return rules[normalizeKey(key)] }

// Allows reports whether any value of a key may come this way.
func Allows(way Way, key string) bool { return findRule(key).ways&way != 0 }

// FindEffect returns what a change of a key does to a running VM. Its When is "" for a key that is
// unknown or each host's own.
func FindEffect(key string) Effect { return findRule(key).effect }

// IsPerHost reports whether the hosts' files may differ in a key that can be set for all hosts.
func IsPerHost(key string) bool { return findRule(key).perHost }

// TakesContent reports whether a key names a file whose content the site's settings hold.
func TakesContent(key string) bool { return findRule(key).content }

// IsNewer reports whether a key is hidden from the hosts of a release that does not know it.
func IsNewer(key string) bool { return rules[key].newer }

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

// checkAgent allows only a socket on which the VM's own QEMU listens, so that colod cannot be made
// to connect to any other socket as the guest agent's.
func (c *check) checkAgent(_, value string) *Refusal {
	if value == "true" || value == "false" {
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
