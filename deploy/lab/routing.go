package lab

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"colod/deploy/lab/workload/image"
)

// This file sets up a lab whose VM is a router (Options.Router). The VM forwards packets between
// the client on its first network card and Inside, a machine without colod on its second card.

// makeRouterImage gives the VM the kernel and the initial file system of a router.
func (l *Lab) makeRouterImage(ctx context.Context, img *image.Image) (err error) {
	dir := filepath.Join(layersDir, l.Name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make the router's image: %w", err)
	}
	l.state.Initrd = filepath.Join(dir, "router.img")
	l.state.Kernel, err = image.Builder{Progress: l.progress}.MakeRouter(ctx, img.Initrd, l.state.Initrd)
	return err
}

// connectInside gives Inside its addresses, and gives Inside and the client their routes. The
// client gets no route to the addresses behind NAT.
func (l *Lab) connectInside(ctx context.Context) error {
	card := cardAt(1)
	for _, host := range []string{Client, Inside} {
		// Otherwise a connection would begin with what an earlier one has learned while the
		// client's link had another rate or loss.
		if err := sysctl(l.ns(host), "ipv4/tcp_no_metrics_save=1"); err != nil {
			return err
		}
	}
	if err := quietIPv6(l.ns(Inside), card.end); err != nil {
		return err
	}
	if err := ipBatch(ctx, l.ns(Inside), fmt.Sprintf(`
		addr add %[2]s/24 dev %[1]s
		addr add %[3]s/24 dev %[1]s
		addr add %[4]s/64 dev %[1]s nodad
		addr add %[5]s/64 dev %[1]s nodad preferred_lft 0
		link set %[1]s up
		route add default via %[6]s
		route add ::/0 via %[7]s`,
		card.end, image.RoutedIPv4, image.MaskedIPv4, image.RoutedIPv6, image.MaskedIPv6, card.IPv4, image.RouterIPv6)); err != nil {
		return err
	}
	return ipBatch(ctx, l.ns(Client), fmt.Sprintf("route add %s via %s\nroute add %s via %s",
		image.RoutedIPv4, image.IPv4, image.RoutedIPv6, image.IPv6))
}
