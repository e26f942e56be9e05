package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/cmd/internal/test/stories"
	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/image"
	"colod/internal/test/must"
)

// TestDiskStories plays 30 seeded stories of package stories with real VMs, or COLOD_STORIES of
// them.
func TestDiskStories(t *testing.T) {
	needLab(t)
	t.Parallel()
	count, err := strconv.Atoi(os.Getenv("COLOD_STORIES"))
	if err != nil {
		count = 30
	}
	for name, s := range stories.Choose(seed, count, 2) {
		t.Run(name, func(t *testing.T) {
			beside(t)
			t.Logf("to play it again: %s", s.FormatCommand("TestDiskStories ./cmd/internal/test/e2e"))
			l := up(t, "sto"+name[:4], lab.Options{Witness: "etcd", Members: 1, Disk: "32M", FileSystems: []string{"ext4"}})
			t.Logf("it ends as %q", stories.Play(t, &storyLab{l, t, t.TempDir()}, s))
			if t.Failed() {
				t.Log(l.Logs(60))
			}
		})
	}
}

// storyLab is a lab as the site of a story.
type storyLab struct {
	lab     *lab.Lab
	t       *testing.T
	backups string
}

func (s *storyLab) VM() string { return "guest" }

func (s *storyLab) Dir(machine string) string {
	if machine == stories.Witness {
		return filepath.Join(s.lab.Dir(), "etcd", s.lab.Members()[0], "data")
	}
	return filepath.Join(s.lab.Dir(), machine)
}

func (s *storyLab) SwitchOn(machine string) {
	if machine == stories.Witness {
		fault(s.t, s.lab, lab.StartWitness, "")
	} else if _, err := s.lab.Fault(s.t.Context(), lab.Heal, machine); err != nil {
		s.t.Log(err) // colod may refuse to start with a damaged note
	}
}

func (s *storyLab) CutPower(machine string) {
	if machine == stories.Witness {
		fault(s.t, s.lab, lab.StopWitness, "")
		return
	}
	fault(s.t, s.lab, lab.CutPower, machine)
}

// ShutDown does what colod-handover.service, colod.service and the unmount do.
func (s *storyLab) ShutDown(host string) {
	c := api.NewClient(s.lab.Socket(host))
	if _, err := c.HandOver(s.t.Context(), 30*time.Second); err != nil {
		s.t.Log(err)
	}
	if c.Stop(s.t.Context(), false) == nil {
		must.Come(s.t, "the end of colod", func() bool { _, err := s.lab.Daemon(host); return err != nil })
	}
	dir, err := os.Open(filepath.Join(s.Dir(host), "fs"))
	must.OK(s.t, err)
	must.OK(s.t, unix.Syncfs(int(dir.Fd())))
	dir.Close()
	s.CutPower(host)
}

func (s *storyLab) CopyStorage(host string, back bool) {
	must.OK(s.t, s.lab.CopyStorage(s.t.Context(), host, filepath.Join(s.backups, host), back))
}

var imageArgument = regexp.MustCompile(`"filename":"([^"]*/fs/[^/"]*)"`)

func (s *storyLab) ListImages(host string) (images []string) {
	if pid, err := s.lab.FindQEMU(host); err == nil {
		for _, match := range imageArgument.FindAllStringSubmatch(readFile(fmt.Sprintf("/proc/%d/cmdline", pid)), -1) {
			images = append(images, match[1])
		}
	}
	return images
}

func (s *storyLab) Write(_ string, n int, markers []string) bool {
	command := fmt.Sprintf("echo %s >/data/%d && sync", markers[0], n)
	for i, marker := range markers[1:] {
		command += fmt.Sprintf(" && echo %s | dd of=/dev/vd%c bs=4096 seek=%d conv=fsync", marker, 'b'+i, n)
	}
	return s.tryInVM(command)
}

func (s *storyLab) Cache(_ string, n int, marker string) {
	s.tryInVM(fmt.Sprintf("echo %s >/data/%d", marker, n))
}

// tryInVM reports whether a command has succeeded. The VM may be booting, or have its output
// blocked.
func (s *storyLab) tryInVM(command string) bool {
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	ssh := slices.Concat([]string{"ssh"}, client.SSHArgs(s.lab.SSHKey(), s.lab.KnownHosts()), []string{"root@" + image.IPv4, command})
	err := s.lab.AwaitVM(ctx)
	if err == nil {
		err = s.lab.Command(ctx, lab.Client, ssh...).Run()
	}
	if err != nil {
		s.t.Logf("%s: %v", command, err)
	}
	return err == nil
}
