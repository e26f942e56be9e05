package report

import "slices"

// services are the names of well-known ports (IANA service name registry).
var services = map[string]map[uint16]string{
	"udp": {
		53: "dns", 67: "dhcp", 68: "dhcp", 69: "tftp", 123: "ntp", 161: "snmp", 162: "snmp", 443: "quic", 514: "syslog", 546: "dhcpv6", 547: "dhcpv6",
		1900: "ssdp", 2049: "nfs", 4789: "vxlan", 5060: "sip", 5353: "mdns", 51820: "wireguard",
	},
	"tcp": {
		7: "echo", 20: "ftp", 21: "ftp", 22: "ssh", 23: "telnet", 25: "smtp", 53: "dns", 80: "http", 110: "pop3", 119: "nntp", 143: "imap", 389: "ldap", 443: "https",
		445: "smb", 465: "smtps", 502: "modbus", 514: "syslog", 587: "smtp", 636: "ldaps", 853: "dns-tls", 993: "imaps", 995: "pop3s", 1883: "mqtt", 2049: "nfs",
		2379: "etcd", 2380: "etcd", 3260: "iscsi", 3306: "mysql", 3389: "rdp", 5060: "sip", 5061: "sips", 5432: "postgresql", 5672: "amqp", 6379: "redis",
		8000: "http", 8080: "http", 8443: "https", 8883: "mqtts", 9090: "prometheus", 9092: "kafka", 9200: "elasticsearch", 11211: "memcached", 27017: "mongodb",
	},
}

// service is the name of a port, "" when it has none here.
func service(kind string, port uint16) string { return services[kind][port] }

// usesTLS reports whether the flow's service has TLS from its first byte on.
func (f *Flow) usesTLS() bool {
	return slices.Contains([]string{"https", "smtps", "ldaps", "dns-tls", "imaps", "pop3s", "sips", "mqtts"}, f.Service)
}

// mayUseHTTP reports whether the flow's port is not known for another protocol than HTTP.
func (f *Flow) mayUseHTTP() bool {
	return slices.Contains([]string{"", "http", "https", "ssdp", "etcd", "prometheus", "elasticsearch"}, f.Service)
}
