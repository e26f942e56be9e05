package display

import (
	"fmt"
	"time"

	"colod/coordinator/api"
	"colod/internal/util/usertext"
)

// FormatCopies returns one line for each long copy of a VM that is under way: disks, memory and
// backup.
func FormatCopies(p *api.PairStatus) []string {
	var lines []string
	if q := p.Queue; q != nil {
		lines = append(lines, fmt.Sprintf("its copy waits in place %d", q.Place))
		if q.Left > 0 {
			lines[0] += fmt.Sprintf("; all VMs of host %s are protected in about %s", p.Node, time.Duration(q.Left)*time.Second)
		}
	}
	if p.Disks != nil && p.Disks.Copying != nil {
		lines = append(lines, formatDiskCopy(p.Disks.Copying))
	}
	if p.Disks != nil && p.Disks.Verifying != nil {
		lines = append(lines, formatDiskCopy(p.Disks.Verifying))
	}
	if p.Memory != nil && p.Memory.Copying != nil {
		lines = append(lines, formatMemoryCopy(p.Memory.Copying))
	}
	if b := p.Backup; b != nil {
		line := "backup: begun " + FormatAge(b.Since) + " ago"
		if b.Total > 0 {
			line = fmt.Sprintf("backup: %s disk %d: %s", b.Phase, b.Disk, FormatProgress(b.Done, b.Total, b.Pace))
		}
		lines = append(lines, line)
	}
	return lines
}

// formatDiskCopy returns the progress of a disk's copy to the other host, or of its comparison.
func formatDiskCopy(c *api.DiskCopy) string {
	what := "copying disk"
	if c.Comparing {
		return fmt.Sprintf("comparing disk %d with the other host's: %s", c.Disk, FormatProgress(c.Done, c.Total, c.Pace))
	}
	if c.Changes {
		what = "copying the changes of disk"
	}
	return fmt.Sprintf("%s %d to the other host: %s", what, c.Disk, FormatProgress(c.Done, c.Total, c.Pace))
}

// formatMemoryCopy returns the progress of the first copy of the memory, and its cost to the VM.
func formatMemoryCopy(c *api.MemoryCopy) string {
	pace := c.Pace
	if c.Left == 0 {
		pace.Rate = 0
	}
	s := "copying the memory to the other host: " + FormatProgress(c.Done, c.Total, pace)
	if c.Left == 0 && c.Rate > 0 {
		s += ", " + usertext.FormatSize(uint64(c.Rate)) + "/s"
	}
	if c.Changes > 0 {
		s += "; the VM changes " + usertext.FormatSize(uint64(c.Changes)) + "/s"
	}
	if c.Slowed > 0 {
		s += fmt.Sprintf(" and runs %d %% slower until the copy ends", c.Slowed)
	}
	return s
}

// FormatProgress returns the share that is done, and the rate and the time left if they are known.
func FormatProgress(done, total int64, pace api.Pace) string {
	part := 0.0
	if total > 0 {
		part = 100 * float64(done) / float64(total)
	}
	s := fmt.Sprintf("%.0f %% of %s", part, usertext.FormatSize(uint64(max(total, 0))))
	if pace.Stalled > 0 {
		s += fmt.Sprintf(", stalled for %s", time.Duration(pace.Stalled)*time.Second)
	} else if pace.Rate > 0 {
		s += fmt.Sprintf(", %s/s, %s left", usertext.FormatSize(uint64(pace.Rate)), (time.Duration(pace.Left) * time.Second).String())
	}
	return s
}
