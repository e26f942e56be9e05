package certs

// RenewalAsked is the value of a host's [RenewalKey] while another host waits for it to renew its
// certificates. The host replaces it by its answer.
const RenewalAsked = "asked"

// RenewalKey is the key in etcd by which a host is asked to renew its certificates now.
func RenewalKey(prefix, host string) string { return prefix + "/renewals/" + host }

// ReplacementPrefix begins the keys in etcd by which the hosts replace the authorities.
func ReplacementPrefix(prefix string) string { return prefix + "/authorities/" }

// ReplacementKey holds [RenewalAsked] while the authorities are being replaced, and then the result.
func ReplacementKey(prefix string) string { return ReplacementPrefix(prefix) + "request" }
