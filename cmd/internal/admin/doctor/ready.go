package doctor

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/coordinator/site/placement"
	"colod/internal/util/usertext"
)

// This file says whether the site is ready for a failure. A gap is a note, because colod works
// without backups and messages, and scripts run doctor on a site that is new.

// maxBackupAge allows one nightly backup to be missing, as the alert ColodBackupOverdue does.
const maxBackupAge = 49 * time.Hour

const (
	checkBackup   = "backup"
	checkMessages = "messages"
	setUpBackups  = "run colod set backup.to=DIRECTORY, with a directory on a share, for a backup each night"
)

// CheckSite asks the daemon at socket about the whole site. What is not known counts as a gap.
func CheckSite(ctx context.Context, socket string) []Finding {
	d := client.Socket(socket)
	site, err := d.FetchOverview(ctx)
	if err != nil {
		return []Finding{{Check: "site", Level: Note, What: "it was not checked: " + err.Error(), Cure: "run colod setup on a new host, or else systemctl start colod"}}
	}
	intervals := map[string]time.Duration{}
	for i := range site.Guests {
		// Without an answer, the default interval applies.
		st := &site.Guests[i].Status
		if details, err := d.FetchDetails(ctx, st.Pair, st.Node); err == nil {
			every, _ := config.ParseDuration(details.Settings["verify.every"])
			intervals[st.Pair] = every.D()
		}
	}
	return append(checkBackupTarget(ctx, socket, site), judgeSite(time.Now(), site, intervals)...)
}

// checkBackupTarget names the missing backups of a site that has no VM yet.
func checkBackupTarget(ctx context.Context, socket string, site *api.Overview) []Finding {
	if len(site.Guests) > 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, client.AnswerTimeout)
	defer cancel()
	shared, err := api.NewClient(socket).Site(ctx)
	if err == nil && slices.ContainsFunc(shared.Settings, func(s api.Setting) bool { return s.Key == "backup.to" && s.Value != "" }) {
		return []Finding{{Check: checkBackup, Level: OK, What: "nightly backups are set up, and there is no VM yet"}}
	}
	return []Finding{{Check: checkBackup, Level: Note, What: "the site's settings name no directory for nightly backups", Cure: setUpBackups}}
}

// ListSetupGaps returns the gaps that a new site has until a person chooses: backups and messages.
func ListSetupGaps(ctx context.Context, socket string) []Finding {
	return slices.DeleteFunc(CheckSite(ctx, socket), func(f Finding) bool {
		return f.Level == OK || f.Check != checkBackup && f.Check != checkMessages
	})
}

// CountGaps returns how many findings are not ok.
func CountGaps(fs []Finding) (gaps int) {
	for _, f := range fs {
		if f.Level != OK {
			gaps++
		}
	}
	return gaps
}

// judgeSite returns the findings of CheckSite. intervals has each VM's verify.every.
func judgeSite(now time.Time, site *api.Overview, intervals map[string]time.Duration) (fs []Finding) {
	add := func(check string, level Level, cure, format string, a ...any) {
		fs = append(fs, Finding{Check: check, Level: level, What: fmt.Sprintf(format, a...), Cure: cure})
	}
	var running []*api.OverviewGuest
	for i := range site.Guests {
		g := &site.Guests[i]
		v := g.Status.Verdict
		if v.Has(verdict.Deleted, verdict.Released) {
			continue
		}
		if !v.Has(verdict.Stopped) {
			running = append(running, g)
		}
		switch {
		case g.Machine == nil:
			add(checkBackup, Note, "run colod status", "VM %s: none of its hosts reports its backups and disks", g.Status.Pair)
		case slices.ContainsFunc(g.Machine.Disks, func(d api.MachineDisk) bool { return d.Kind == "replicated" }):
			judgeBackup(add, now, g)
			judgeComparison(add, now, &g.Status, config.Verify{Every: config.Duration(intervals[g.Status.Pair])}.Interval())
		default:
			add(checkBackup, OK, "", "VM %s: it has no disk that colod backs up or compares", g.Status.Pair)
		}
	}
	judgeCertificates(add, site)
	judgeMessages(add, site.Hosts)
	if v := site.WitnessVerdict; v.Code == verdict.Up {
		add("witness", OK, "", "it would accept a takeover")
	} else {
		add("witness", Note, cmp.Or(v.Advice, "run colod status"), "%s", v.Why)
	}
	for _, h := range site.Hosts {
		judgeLoss(add, h.Name, site.Hosts, running)
	}
	return fs
}

func formatTime(t time.Time) string { return t.Local().Format("2006-01-02 15:04") }

func judgeBackup(add adder, now time.Time, g *api.OverviewGuest) {
	const check, setUp = checkBackup, setUpBackups
	name, regular, newest := g.Status.Pair, g.Status.LastBackup, g.Status.NewestBackup
	again := "run colod backup " + name + ", and check journalctl -u colod-nightly"
	isLocal := func(k api.KeptImage) bool {
		return k.Kind == api.KeptBackups && k.Host == newest.Node && strings.HasPrefix(newest.Path, k.Path+"/")
	}
	switch {
	case regular != nil && regular.Error != "":
		add(check, Note, "fix that, then "+again, "VM %s: its backup of %s has failed: %s", name, formatTime(regular.Time), regular.Error)
	case newest == nil:
		add(check, Note, setUp+", and colod backup "+name+" for one now", "VM %s: it has no backup", name)
	case regular == nil:
		add(check, Note, setUp+", unless that is set", "VM %s: its last backup is of %s, but it has had no nightly one", name, formatTime(newest.Time))
	case now.Sub(newest.Time) > maxBackupAge:
		add(check, Note, again, "VM %s: its last backup is old: %s", name, formatTime(newest.Time))
	case slices.ContainsFunc(g.OnOneHost, isLocal):
		add(check, Note, setUp, "VM %s: its backup of %s is on the storage of host %s, and would be lost with it", name, formatTime(newest.Time), newest.Node)
	default:
		add(check, OK, "", "VM %s: %s, %s", name, formatTime(newest.Time), newest.Path)
	}
}

func judgeComparison(add adder, now time.Time, st *api.PairStatus, interval time.Duration) {
	const check = "disks"
	disks, verify := cmp.Or(st.Disks, new(api.DiskStatus)), "run colod disk verify "+st.Pair
	isStopped := st.Verdict.Has(verdict.Stopped)
	if isStopped {
		verify = "start the VM, then " + verify
	}
	switch last := disks.Verified; {
	case disks.Damaged != "" || disks.Parted != "" || disks.OneCopy != "":
		add(check, Note, "run colod show "+st.Pair+", which says what to do", "VM %s: %s", st.Pair, cmp.Or(disks.Damaged, disks.Parted, disks.OneCopy))
	case last == nil:
		add(check, Note, verify, "VM %s: its disks have not been compared yet", st.Pair)
	case !last.Equal:
		add(check, Note, verify, "VM %s: its disks were not found equal on %s", st.Pair, formatTime(last.Time))
	case now.Sub(last.Time) > 2*interval: // a comparison of large disks takes days
		add(check, Note, verify, "VM %s: its last comparison is old: %s", st.Pair, formatTime(last.Time))
	default:
		add(check, OK, "", "VM %s: equal on host %s and host %s on %s", st.Pair, last.Primary, last.Secondary, formatTime(last.Time))
	}
}

var certificateAlerts = []string{"ColodCertificateEnds", "ColodEtcdCertificateEnds"}

// judgeCertificates leaves it to the alerts when an end is near, so that doctor and the messages
// agree.
func judgeCertificates(add adder, site *api.Overview) {
	const check = "expiry"
	var ends []string
	var witnessEnd time.Time
	issues := slices.Clone(site.WitnessVerdict.Issues)
	for _, h := range site.Hosts {
		issues = append(issues, h.Verdict.Issues...)
		if h.CertificateEnd.IsZero() {
			add(check, Note, "run colod doctor --config /etc/colod/colod.yaml there", "host %s has not reported when its certificate expires", h.Name)
		} else {
			ends = append(ends, "host "+h.Name+" until "+h.CertificateEnd.Local().Format(time.DateOnly))
		}
		if end := h.WitnessCertificateEnd; !end.IsZero() && (witnessEnd.IsZero() || end.Before(witnessEnd)) {
			witnessEnd = end
		}
	}
	if !witnessEnd.IsZero() {
		ends = append(ends, "the witness until "+witnessEnd.Local().Format(time.DateOnly))
	}
	said := map[string]bool{} // all hosts report the same token
	for _, i := range issues {
		if isExpiry := slices.Contains(certificateAlerts, i.Code) || i.Code == "ColodTokenEnds"; isExpiry && !said[i.Why] {
			said[i.Why] = true
			add(check, Note, i.Advice, "%s", i.Why)
		}
	}
	isEnding := slices.ContainsFunc(issues, func(i verdict.Issue) bool { return slices.Contains(certificateAlerts, i.Code) })
	if !isEnding && len(ends) > 0 {
		add(check, OK, "", "valid certificates: %s", strings.Join(ends, ", "))
	}
}

// judgeMessages looks at each host, because the host that survives a failure must report it.
func judgeMessages(add adder, hosts []api.OverviewHost) {
	const check = checkMessages
	var ways, without, withCommand, withoutCommand []string
	isWell := true
	for _, h := range hosts {
		if !h.Up || h.Problem != "" {
			isWell = false
			add(check, Note, "run colod notify test there", "host %s has not reported whether it can send messages", h.Name)
			continue
		}
		count := len(ways)
		for _, p := range h.Supervision {
			if way, is := strings.CutPrefix(p.Part, "notify/"); is {
				if ways = append(ways, way); p.State == "failed" {
					isWell = false
					add(check, Note, "fix that, then run colod notify test there", "host %s cannot send by %s: %s", h.Name, way, p.Reason)
				}
			}
		}
		if len(ways) == count {
			without = append(without, h.Name)
		}
		if slices.Contains(ways[count:], "command") {
			withCommand = append(withCommand, h.Name)
		} else {
			withoutCommand = append(withoutCommand, h.Name)
		}
	}
	// Mail and webhooks are settings of the site, but a host takes a command only from its own file.
	if slices.Sort(ways); len(withCommand) > 0 && len(withoutCommand) > 0 {
		add(check, Note, "copy the key into colod.yaml there, and its program too, then run colod reload and colod notify test",
			"host %s has notify.command, but it is missing on host %s", withCommand[0], strings.Join(withoutCommand, ", host "))
	} else if len(without) > 0 {
		add(check, Note, "run colod set mail.to=ADDRESS or colod set webhook.url=ADDRESS, then colod notify test",
			"nobody gets a message from host %s when something fails", strings.Join(without, ", host "))
	} else if isWell {
		add(check, OK, "", "all hosts send them, by %s; colod notify test tries that", strings.Join(slices.Compact(ways), ", "))
	}
}

// judgeLoss says what becomes of the running VMs if one host is lost. A secondary runs already, so
// a takeover needs no further memory. The new secondaries after it do.
func judgeLoss(add adder, lost string, hosts []api.OverviewHost, running []*api.OverviewGuest) {
	const check = "room"
	free := map[string]uint64{}
	var moved, homeless []string
	isWell := true
	for _, h := range hosts {
		if h.Name != lost && h.Up && !h.Verdict.Has("drained") {
			free[h.Name] = h.MemFree
		}
	}
	for _, g := range running {
		st := &g.Status
		survivor := g.Primary
		switch lost {
		case cmp.Or(g.Primary, st.Node):
			if v := st.Verdict; !v.Has(verdict.Protected, verdict.Paused) || v.Has(verdict.Unprotected, verdict.Copying, verdict.Damaged, verdict.AtRisk, verdict.Maintenance) {
				isWell = false
				add(check, Note, "run colod show "+st.Pair+", which says what to do", "if host %s is lost, VM %s is not safe: it is %s", lost, st.Pair, v.Word)
				continue
			}
			moved, survivor = append(moved, st.Pair), st.Standby
		case st.Standby:
		default:
			continue
		}
		if len(hosts) > 2 && g.Machine != nil && !reserveMemory(free, survivor, g) {
			homeless = append(homeless, fmt.Sprintf("%s (%s)", st.Pair, usertext.FormatSize(placement.SecondaryMemory(g.Machine.Memory))))
		}
	}
	switch {
	case len(homeless) > 0:
		add(check, Note, "see colod host list; free some memory, or run colod host add", "if host %s is lost, no host has room for a new secondary of %s", lost, strings.Join(homeless, ", "))
	case !isWell:
	case len(moved) == 0:
		add(check, OK, "", "if host %s is lost, no VM stops: it is the primary of none", lost)
	default:
		add(check, OK, "", "if host %s is lost, the secondaries of %s take over", lost, strings.Join(moved, ", "))
	}
}

// reserveMemory takes the memory of a VM's new secondary from the host with the most free memory,
// and reports whether that was enough. The VM runs on survivor.
func reserveMemory(free map[string]uint64, survivor string, g *api.OverviewGuest) bool {
	best := ""
	for host, bytes := range free {
		isUnfit := slices.ContainsFunc(g.Status.Verdict.Issues, func(i verdict.Issue) bool { return i.Code == verdict.CannotCarry && i.Host == host })
		if host != survivor && !isUnfit && cmp.Or(cmp.Compare(bytes, free[best]), strings.Compare(host, best)) > 0 {
			best = host
		}
	}
	need := placement.SecondaryMemory(g.Machine.Memory)
	if free[best] < need {
		return false
	}
	free[best] -= need
	return true
}
