package site

import (
	"fmt"
	"net/url"
	"strings"

	"colod/coordinator/config/policy"
	"colod/internal/util/lazyre"
)

// This file says how the description treats each key of the configuration: who may set it, and when
// it takes effect. The facts come from the table in package policy.
//
// The description is the data that all hosts of the site share. A setting is a value in it that
// overrides the hosts' files (colod.yaml).

// rule is a set of flags that say how the description treats a key.
type rule uint8

const (
	// local keys come from the host's own file only. They name programs, or things that belong to
	// one host.
	local rule = 1 << iota
	// perHost keys can be set for all hosts. But the files may differ in them, so an edit of one
	// file does not reach the other hosts.
	perHost
	// atStart keys change the VM's machine, and wait for its next start.
	atStart
	// socketOnly keys can be set only over a host's unix socket, and not by clients of the API over
	// TLS.
	socketOnly
	// content keys name a file. The site holds what is in it, and each host writes its own copy.
	content
)

// tokenPrefix begins the key of a token of the API. Its value is the token's role, hash and end.
const tokenPrefix = "api.tokens."

// indexed matches the beginning of a device's key, such as "disks[1].", and captures the list and
// the index.
var indexed = lazyre.New(`^(disks|network)s?\[(\d{1,2})\]\.`)

// ruleOf returns the rule of a key of a VM, or of the site for "". It only reads the key's row in
// the table of package policy.
func ruleOf(vm, key string) rule {
	// A key is local if it is a host's key that the site does not share, or if no setting may have
	// it.
	if vm == "" && !policy.IsOfSite(key) || !policy.Allows(policy.Setting, key) {
		return local
	}
	var flags rule
	// policy.Operator stands for a client of the API over TLS.
	if !policy.Allows(policy.Operator, key) {
		flags = socketOnly
	}
	if policy.FindEffect(key).When == policy.NextStart {
		flags |= atStart
	}
	if policy.IsPerHost(key) {
		flags |= perHost
	}
	if policy.TakesContent(key) {
		flags |= content
	}
	return flags
}

// TakesContent reports whether the value of a key of the site is the content of a file.
func TakesContent(key string) bool { return ruleOf("", key)&content != 0 }

// findIdentity returns, for a key of a disk or network card, the key that tells that device from
// the others: the disk's path, or the card's tap. For example, it returns disks[1].path for
// disks[1].size. This has nothing to do with the identity of a VM.
func findIdentity(key string) (identity string, ok bool) {
	switch item, _, _ := strings.Cut(key, "."); {
	case strings.HasPrefix(item, "disks["):
		return item + ".path", true
	case strings.HasPrefix(item, "network"):
		return item + ".tap", true
	}
	return "", false
}

// FormatValue returns a value for people and logs, without what may be a secret.
func FormatValue(vm, key, value string) string {
	switch {
	case value == "":
	case vm == "" && TakesContent(key):
		return fmt.Sprintf("(%d bytes)", len(value))
	case vm == "" && strings.HasPrefix(key, tokenPrefix):
		role, rest, _ := strings.Cut(value, " ")
		if _, end, hasEnd := strings.Cut(rest, " "); hasEnd {
			return role + " " + end
		}
		return role
	case vm == "" && key == "notify.webhook.url":
		if u, err := url.Parse(value); err == nil && u.Host != "" {
			return u.Scheme + "://" + u.Host + "/..."
		}
		return "..."
	}
	return value
}
