package wizard

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"colod/cmd/internal/admin/renewal"
	"colod/cmd/internal/admin/setup"
	"colod/coordinator/client"
	"colod/internal/util/atomicfile"
)

// Debian's etcd cannot fetch a renewed certificate, so a service beside it does. Over ssh this
// program is on the witness only while setup runs, so the service gets a copy.
const (
	followerProgram = "/usr/local/bin/colod-etcd-cert"
	followerService = "colod-etcd-cert.service"
	followerPath    = "/etc/systemd/system/" + followerService
	followerUnit    = `[Unit]
Description=Renewal of the certificate of etcd by the hosts of colod
After=etcd.service
PartOf=etcd.service

[Service]
ExecStart=` + followerProgram + ` cert follow %[1]s --ca /etc/etcd/ca.pem --cert /etc/etcd/%[2]s.pem --key /etc/etcd/%[2]s.key
# With this status it has installed a new authority, which etcd reads only at its start.
SuccessExitStatus=%[3]d
ExecStopPost=+/bin/sh -c '[ "$$EXIT_STATUS" != %[3]d ] || exec systemctl --no-block try-restart etcd.service'
Restart=always
RestartSec=10s
User=etcd
CapabilityBoundingSet=
NoNewPrivileges=yes
PrivateDevices=yes
ProtectHome=yes
ProtectSystem=strict
ReadWritePaths=/etc/etcd

[Install]
WantedBy=etcd.service
`
)

// installFollower starts the service that installs renewed certificates for Debian's etcd.
func installFollower(ctx context.Context, r setup.Request) error {
	self, err := os.ReadFile("/proc/self/exe")
	if err != nil {
		return err
	}
	for _, f := range []setup.File{
		{Path: followerProgram, Data: self, Mode: 0o755},
		{Path: followerPath, Data: fmt.Appendf(nil, followerUnit, r.Endpoint(), r.Name, renewal.RestartStatus), Mode: 0o644},
	} {
		if err := os.MkdirAll(filepath.Dir(f.Path), 0o755); err != nil {
			return err
		}
		if err := errors.Join(atomicfile.Replace(f.Path, f.Data), os.Chmod(f.Path, f.Mode), atomicfile.SyncFiles(f.Path)); err != nil {
			return err
		}
	}
	if err := client.Systemctl(ctx, "enable", followerService); err != nil {
		return err
	}
	return client.Systemctl(ctx, "restart", followerService)
}

// removeFollower undoes installFollower, if the witness has that service.
func removeFollower(ctx context.Context) error {
	if _, err := os.Stat(followerPath); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := client.Systemctl(ctx, "disable", "--now", followerService); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(followerProgram), os.Remove(followerPath), client.Systemctl(ctx, "daemon-reload"))
}
