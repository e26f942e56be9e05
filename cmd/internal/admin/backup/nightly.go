package backup

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/config/policy"
	"colod/coordinator/host/backupdir"
	"colod/coordinator/site"
	"colod/coordinator/site/hostapi"
	"colod/internal/exitcode"
)

// Every host runs the nightly backup several times a night. A run takes the VMs whose primary is on
// its host and that have no backup of this day yet. So a later run makes up for a host that has
// died and for a VM that has moved, and the hosts need no lock. This file also makes the backups
// that a user requests into the same directory, backup.to. A series is a directory with the backups
// of one VM, of which the oldest are deleted (series.go).

// TakeNightly backs up this host's VMs as the section backup of the configuration says.
func (r *Runner) TakeNightly(ctx context.Context, file string) ([]Outcome, error) {
	cfg, err := loadSettings(file)
	if err != nil {
		r.reportUnreadSettings(ctx, err)
		return nil, err
	}
	if err := keepNeeded(cfg.StateDir); err != nil { // also on a host that makes no backups
		r.Reporter.Warn(fmt.Sprintf("another host may delete a backup that a VM of this host needs: %v", err))
	}
	if cfg.Backup.To == "" {
		return []Outcome{}, nil
	}
	noteMount(cfg.Backup.To, cfg.StateDir) // also on a host that runs no VM yet
	st, err := r.Daemon.FetchStatus(ctx)
	if err != nil {
		return nil, err
	}
	n := &night{host: st.Node, to: cfg.Backup.To, day: time.Now(), vms: cfg.Pairs}
	for _, p := range st.Pairs {
		if p.Speaker == st.Node {
			n.own = append(n.own, p.Pair)
		}
	}
	return r.takeEach(ctx, st.Pairs, Options{To: n.to, Keep: cfg.Backup.Keep, Compress: cfg.Backup.Compress, StateDir: cfg.StateDir}, n.explainSkip), nil
}

// loadSettings also follows the links of backup.to, which the daemon leaves alone. The host's own
// file may name any directory.
func loadSettings(file string) (*config.Config, error) {
	cfg, err := site.LoadConfig(file)
	if err != nil {
		return nil, err
	}
	if err := policy.CheckBackupLinks(cfg.Backup.To); err != nil {
		if own, _ := config.LoadToExtend(file); own == nil || own.Backup.To != cfg.Backup.To {
			return nil, fmt.Errorf("backup.to: %w", err)
		}
	}
	return cfg, nil
}

// requestedDir, in backup.to, has the series of requested backups, so that they push out no nightly
// one. No VM can have this name.
const requestedDir = "_requested"

// TakeWanted backs up each VM that has a request in runDir. The requests are removed first,
// because systemd starts this again for as long as there is one.
func (r *Runner) TakeWanted(ctx context.Context, file, runDir string) ([]Outcome, error) {
	wanted := map[string]bool{}
	files, _ := os.ReadDir(runDir) // without it, nothing is wanted
	for _, f := range files {
		if name, is := strings.CutPrefix(f.Name(), hostapi.BackupWanted); is {
			wanted[name] = os.Remove(filepath.Join(runDir, f.Name())) == nil
		}
	}
	cfg, err := loadSettings(file)
	if err != nil {
		for name := range wanted {
			r.note(ctx, Options{VM: name}, nil, err)
		}
		return nil, err
	}
	st, err := r.Daemon.FetchStatus(ctx)
	if err != nil {
		return nil, err
	}
	st.Pairs = slices.DeleteFunc(st.Pairs, func(p api.PairStatus) bool { return !wanted[p.Pair] || cfg.Backup.To == "" })
	return r.takeRequested(ctx, cfg, st.Pairs), nil
}

// TakeNow backs a VM up to where the nightly backups go, as the page's button does.
func (r *Runner) TakeNow(ctx context.Context, file, name string) ([]Outcome, error) {
	cfg, err := loadSettings(file)
	if err != nil {
		return nil, err
	}
	if cfg.Backup.To == "" {
		return nil, exitcode.UsageError(fmt.Errorf("name the backup's file, as in colod backup %s /backup/%[1]s.qcow2, or first run colod set backup.to=DIRECTORY", name))
	}
	st, err := r.Daemon.FindVMStatus(ctx, name)
	if err != nil {
		return nil, err
	}
	return r.takeRequested(ctx, cfg, st.Pairs), nil
}

func (r *Runner) takeRequested(ctx context.Context, cfg *config.Config, vms []api.PairStatus) []Outcome {
	o := Options{To: filepath.Join(cfg.Backup.To, requestedDir), Keep: cfg.Backup.Keep, Compress: cfg.Backup.Compress, StateDir: cfg.StateDir}
	if len(vms) > 0 && backupdir.CheckMounted(o.To, o.StateDir) == nil {
		_ = os.Mkdir(o.To, 0o700) // each backup reports a missing directory or mount
	}
	return r.takeEach(ctx, vms, o, func(api.PairStatus) string { return "" })
}

// reportUnreadSettings keeps a mistake in the file from ending the backups without a message. Only
// a VM's earlier backup shows that it is meant to get one.
func (r *Runner) reportUnreadSettings(ctx context.Context, cause error) {
	st, err := r.Daemon.FetchStatus(ctx)
	if err != nil {
		return // nobody could send the message
	}
	for _, p := range st.Pairs {
		if (p.Speaker == st.Node || p.StoppedOn == st.Node) && p.LastBackup != nil {
			r.report(ctx, Options{VM: p.Pair}, nil, fmt.Errorf("the settings of the nightly backup cannot be read: %w", cause))
		}
	}
}

// night is one run of the nightly backup.
type night struct {
	host, to string
	day      time.Time
	// own are the VMs that ran here when the run began. They stay in the run if they move away,
	// because the other host may have had its last run of the night.
	own []string
	vms []config.Pair // as this host describes them
}

// explainSkip says why a VM gets no backup in this run, or returns "" if one is due.
func (n *night) explainSkip(p api.PairStatus) string {
	series := filepath.Join(n.to, p.Pair)
	vm := Owner{Identity: p.Identity}
	if at := slices.IndexFunc(n.vms, func(c config.Pair) bool { return c.Name == p.Pair }); at >= 0 {
		vm.Config = &n.vms[at]
	}
	switch b := p.LastBackup; {
	case p.StoppedOn != "" && p.StoppedOn != n.host:
		return "it is shut down, and host " + p.StoppedOn + " ran it last"
	case p.Speaker != "" && p.Speaker != n.host && !slices.Contains(n.own, p.Pair):
		return "host " + p.Speaker + " runs it"
	case b != nil && b.Error == "" && b.Node != n.host && strings.HasPrefix(b.Path, series+"/") && isSameDay(b.Time, n.day):
		return "host " + b.Node + " has backed it up today"
	case hasDay(series, vm, n.day):
		return "it has a backup of today"
	}
	return ""
}
