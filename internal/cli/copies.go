package cli

import (
	"fmt"
	"time"

	"colod/coordinator/api"
	"colod/internal/util/termsafe"
)

// copyLines say how far the long copies of a pair are, one line each.
func copyLines(p *api.PairStatus) []string {
	var lines []string
	if p.Disks != nil && p.Disks.Copying != nil {
		lines = append(lines, copyLine(p.Disks.Copying))
	}
	if p.Disks != nil && p.Disks.Verifying != nil {
		lines = append(lines, copyLine(p.Disks.Verifying))
	}
	if p.Memory != nil && p.Memory.Copying != nil {
		lines = append(lines, memoryLine(p.Memory.Copying))
	}
	if b := p.Backup; b != nil {
		line := "backup: begun " + age(b.Since) + " ago"
		if b.Total > 0 {
			line = fmt.Sprintf("backup: %s disk %d: %s", b.Phase, b.Disk, portion(b.Done, b.Total, b.Pace))
		}
		lines = append(lines, line)
	} else if b := p.LastBackup; b != nil && b.Error != "" {
		lines = append(lines, "the regular backup failed "+age(b.Time)+" ago: "+termsafe.Line(b.Error))
	} else if b != nil {
		lines = append(lines, "last regular backup: "+age(b.Time)+" ago, "+termsafe.Line(b.Path))
	}
	return lines
}

// copyLine says how far the copy of a disk to the other node is.
func copyLine(c *api.DiskCopy) string {
	what := "copying disk"
	if c.Comparing {
		return fmt.Sprintf("comparing disk %d with the other node's: %s", c.Disk, portion(c.Done, c.Total, c.Pace))
	}
	if c.Changes {
		what = "copying the changes of disk"
	}
	return fmt.Sprintf("%s %d to the other node: %s", what, c.Disk, portion(c.Done, c.Total, c.Pace))
}

// memoryLine says how far the first copy of the memory is, and what it costs the guest.
func memoryLine(c *api.MemoryCopy) string {
	pace := c.Pace
	if c.Left == 0 {
		pace.Rate = 0
	}
	s := "copying the memory to the other node: " + portion(c.Done, c.Total, pace)
	if c.Left == 0 && c.Rate > 0 {
		s += ", " + size(uint64(c.Rate)) + "/s"
	}
	if c.Changes > 0 {
		s += "; the guest changes " + size(uint64(c.Changes)) + "/s"
	}
	if c.Slowed > 0 {
		s += fmt.Sprintf(" and runs %d %% slower until the copy ends", c.Slowed)
	}
	return s
}

// portion is how much of a whole is done, how fast it goes on, and how long the rest takes.
func portion(done, total int64, pace api.Pace) string {
	part := 0.0
	if total > 0 {
		part = 100 * float64(done) / float64(total)
	}
	s := fmt.Sprintf("%.0f %% of %s", part, size(uint64(max(total, 0))))
	if pace.Rate > 0 {
		s += fmt.Sprintf(", %s/s, %s left", size(uint64(pace.Rate)), (time.Duration(pace.Left) * time.Second).String())
	}
	return s
}
