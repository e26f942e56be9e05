package certs

// This file names the keys in the witness's etcd through which hosts ask each other to renew their
// certificates, or to replace the authorities. cmd/internal/admin/renewal does that work.

// RenewalAsked is the value of a host's [RenewalKey] while another host waits for it to renew its
// certificates. The host replaces it by its answer.
const RenewalAsked = "asked"

// RenewalKey is the key in etcd by which a host is asked to renew its certificates now.
func RenewalKey(prefix, host string) string { return prefix + "/renewals/" + host }

// ReplacementPrefix begins the keys in etcd by which the hosts replace the authorities.
func ReplacementPrefix(prefix string) string { return prefix + "/authorities/" }

// ReplacementKey holds [RenewalAsked] while the authorities are being replaced, and then the result.
func ReplacementKey(prefix string) string { return ReplacementPrefix(prefix) + "request" }

// LostHostKey exists from the removal of a host that does not answer, until a person says that the
// host is off. The authorities stay for that long. The host may still run a primary, and can learn
// of its removal only from a witness that admits it.
func LostHostKey(prefix, host string) string { return ReplacementPrefix(prefix) + "lost/" + host }

// ExplainLostHost says why a replacement waits while a [LostHostKey] exists, and what to do.
func ExplainLostHost(host string) string {
	return "the removed host " + host + " may still run VMs, and with new authorities it could not learn that it must end them. " +
		"Switch it off, and then run colod cert replace --off " + host
}
