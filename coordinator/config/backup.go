package config

import (
	"fmt"
	"path/filepath"
)

// Backup configures the nightly backup.
type Backup struct {
	To       string `yaml:"to" default:"" doc:"Directory of the backups, such as /mnt/nas/colod. It must exist on each host. Use a subdirectory of a mount, so that a missing mount fails the backup and does not fill the host's disk. Empty means no nightly backup."`
	Keep     int    `yaml:"keep" default:"7" min:"1" max:"10000" doc:"Number of backups to keep of each VM in that directory."`
	Compress bool   `yaml:"compress" default:"false" doc:"Write compressed images, which are smaller and slower to write."`
}

func (ck checker) backup(b Backup) {
	if b.To != "" && !filepath.IsAbs(b.To) {
		ck.bad("backup.to", fmt.Sprintf("%q is not an absolute path", b.To), "write the path from / on, such as /mnt/nas/colod")
	}
}
