package images

import (
	"crypto/rand"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"colod/coordinator/pair/identity"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// plugDevice has the path of the system disk lead to a new device.
func (h *host) plugDevice(marker string) {
	must.OK(h.t, errors.Join(os.RemoveAll(h.path("system")), os.Symlink(need.Device(h.t, imageSize), h.path("system"))))
	h.write("system", marker)
}

// moveImage puts a new file with the same content and time in the place of the first image.
func (h *host) moveImage(to string) {
	modified := time.Unix(0, statFile(h.path(h.disks[0])).Modified)
	h.fill("new", h.read(h.disks[0]))
	must.OK(h.t, errors.Join(os.Chtimes(h.path("new"), modified, modified), os.Remove(h.path(h.disks[0])), os.Rename(h.path("new"), h.path(to))))
	h.disks = append([]string{to}, h.disks[1:]...)
	h.restart()
}

func (h *host) rebootHost() { h.restart(); h.Book.boot = rand.Text() }

// scene is a VM that has continued on host a, and the copy that host b is about to get.
type scene struct {
	a, b *host
	Copy
	hasNoRecords, hasNoHistory, hasNoSession bool
}

func (s *scene) plan() Copy {
	if s.From = s.a.side(); s.hasNoRecords {
		s.From.Images = nil
	}
	if s.hasNoHistory {
		s.From.Report = nil
	}
	if s.hasNoSession {
		s.From = identity.Side{}
	}
	return s.Copy
}

var sceneSteps = map[string]func(*scene){
	"end":         func(s *scene) { s.b.NoteLeft() },
	"reboot":      func(s *scene) { s.b.rebootHost() },
	"restart":     func(s *scene) { s.b.restart() },
	"edit":        func(s *scene) { s.b.write(s.b.disks[0], "edited") },
	"clear":       func(s *scene) { s.b.write(s.b.disks[0], "") },
	"cut":         func(s *scene) { must.OK(s.b.t, os.Truncate(s.b.path(s.b.disks[0]), imageSize/2)) },
	"plug":        func(s *scene) { s.b.plugDevice("shared system") },
	"move":        func(s *scene) { s.b.moveImage("moved") },
	"replace":     func(s *scene) { s.b.moveImage("system") },
	"launch":      func(s *scene) { must.OK(s.b.t, s.b.launchSecondary(s.plan())) },
	"fail":        func(s *scene) { s.b.FailCrosscheck() },
	"half-copy":   func(s *scene) { s.b.copyFrom(s.a, true) },
	"part":        func(s *scene) { s.b.begin("3.b") },
	"boot-source": func(s *scene) { s.a.NoteLeft(); s.a.boot("4.a") },
	"move-source": func(s *scene) { s.a.NoteLeft(); s.a.moveImage("moved"); s.a.boot("4.a") },
	"give-up":     func(s *scene) { s.a.history.GivenUp = []identity.Epoch{s.b.history.Head()} },
	"hold":        func(s *scene) { s.Hold = true },
	"overwrite":   func(s *scene) { s.Overwrite = true },
}

// playScene takes the names of steps. The first word may be "devices".
func playScene(t *testing.T, steps string) *scene {
	s := &scene{a: newHost(t, "a", "system"), b: newHost(t, "b", "system")}
	steps, hasDevices := strings.CutPrefix(strings.TrimSpace(steps), "devices")
	if s.a.write("system", "shared system"); hasDevices {
		s.a.plugDevice("shared system")
		s.b.plugDevice("")
	}
	s.a.boot("1.a")
	s.a.protect(s.b, "2.ab")
	s.a.begin("3.a")
	for name := range strings.FieldsSeq(steps) {
		step := sceneSteps[name]
		if step == nil {
			step = bookSteps[name]
		}
		step(s)
	}
	return s
}

func TestWhoNeedsACrosscheck(t *testing.T) {
	const proven, kept = "proven", "kept"
	for _, c := range []struct{ name, steps, file, device string }{
		{"as its QEMU left it", "end", proven, proven},
		{"after a reboot", "end reboot", proven, "logged"},
		{"after a power cut", "reboot", proven, "logged"},
		{"the end of its QEMU unseen", "restart", proven, "logged"},
		{"the source has booted", "end boot-source", proven, "logged"},
		{"half a copy from after that boot", "end boot-source half-copy", proven, proven},
		{"the source was moved", "end move-source", "written", ""},
		{"edited", "end edit", "nowhere", "written"},
		{"cut off", "end cut", kept, ""},
		{"another device that begins alike", "end plug", "", "logged"},
		{"moved, and the session has ended", "end move no-session", kept, ""},
		{"moved", "end move", "written", ""},
		{"another file in its place", "end replace", "written", ""},
		{"with writes of its own", "part end reboot", kept, kept},
		{"which a person has given up", "part end reboot give-up", proven, proven},
		{"an interrupted crosscheck", "end reboot launch end", proven, "logged"},
		{"an interrupted one of a file", "end move launch end", kept, ""},
		{"a failed one", "end reboot launch fail end", proven, kept},
		{"a failed one before a reboot", "end reboot launch fail end reboot", proven, kept},
		{"a failed one of other bytes", "end reboot launch fail end edit", "nowhere", "written"},
		{"cleared after a failed one", "end reboot launch fail end clear", proven, proven},
		{"a forced start", "end reboot hold", proven, kept},
		{"a repair", "end reboot overwrite", proven, kept},
	} {
		for kind, want := range map[string]string{"": c.file, "devices": c.device} {
			if want == "" {
				continue
			}
			t.Run(kind+" "+c.name, func(t *testing.T) {
				s := playScene(t, kind+" "+c.steps)
				v := s.b.Judge(s.plan())
				if v.IsProven() != (want == proven) || (v.Precious != nil) != (want == kept) || v.Terms != nil && string(v.Terms[0]) != want {
					t.Errorf("%+v, want %s", v, want)
				}
			})
		}
	}
}
