package agent

import (
	"context"
	"net/netip"
	"strings"
)

// maxAddresses bounds what a VM can report for one interface.
const maxAddresses = 16

// ListAddresses returns the VM's IP addresses by MAC address, in lower case.
func (c *Client) ListAddresses(ctx context.Context) (map[string][]netip.Addr, error) {
	var interfaces []struct {
		MAC string `json:"hardware-address"`
		IPs []struct {
			IP string `json:"ip-address"`
		} `json:"ip-addresses"`
	}
	if err := c.Run(ctx, "guest-network-get-interfaces", nil, &interfaces); err != nil {
		return nil, err
	}
	all := map[string][]netip.Addr{}
	for _, i := range interfaces {
		mac := strings.ToLower(i.MAC)
		for _, a := range i.IPs {
			if ip, err := netip.ParseAddr(a.IP); err == nil && len(all[mac]) < maxAddresses {
				all[mac] = append(all[mac], ip.WithZone("")) // Windows appends the interface's number
			}
		}
	}
	return all, nil
}
