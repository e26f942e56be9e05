// Package carry prepares a host for a VM of which it has no copy: it finds out whether the host
// could run one, and fetches the VM's CD images.
package carry
