package stories

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"colod/internal/test/must"
)

// The steps here let the path of a host's first image lead to other bytes. Each begins with a
// protected VM, so that the other host has all markers, which are the texts that the VM has saved
// on its disks. doc.go describes the steps.

// Paths is a Site whose first disk has no file system, so that a story may write to it.
type Paths interface {
	// MakeDevice returns a new block device of that disk's size.
	MakeDevice() string
}

func (p *player) changePath(how, host string) bool {
	site, ok := p.site.(Paths)
	if p.look(); !ok || p.hurried || !p.isProtected() || p.off[Witness] {
		return false
	}
	image := filepath.Join(storage(p.site, host), firstImage)
	switch {
	case how == "foreign":
		p.showForeignDevice(host, image, site.MakeDevice())
	case how == "mount-late":
		p.mountLate(host, image)
	case !p.shutDownVM():
	case how == "move":
		info, err := os.Stat(image)
		must.OK(p.t, err)
		p.writeFile(image+".new", p.readFile(image))
		must.OK(p.t, errors.Join(os.Chtimes(image+".new", time.Time{}, info.ModTime()), os.Rename(image+".new", image)))
	case how == "edit":
		p.writes++
		marker := fmt.Sprintf(markerFormat, p.writes, 0)
		p.writeAt(image, []byte(marker), len(p.readFile(image))-32*p.writes)
		p.owed[marker] = true
	case how == "set-back":
		defer p.excuseOwnDamage(host)()
		p.writeAt(image, p.backups[host][firstImage].data, 0)
	}
	return true
}

// shutDownVM reports whether the VM's QEMUs have ended on both hosts.
func (p *player) shutDownVM() bool {
	return p.typeCommand([]string{"shutdown", "a"}, false) && p.poll(20*time.Second, func() bool {
		isOff := func(host string) bool { return p.seen[host].State == "stopped" && p.site.ListImages(host) == nil }
		return isOff("a") && isOff("b")
	}) && !p.poll(time.Second, func() bool { return p.seen["a"].State != "stopped" })
}

func (p *player) readFile(path string) []byte {
	data, err := os.ReadFile(path)
	must.OK(p.t, err)
	return data
}

func (p *player) writeAt(path string, data []byte, at int) {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_SYNC, 0)
	must.OK(p.t, err)
	defer f.Close()
	_, err = f.WriteAt(data, int64(at))
	must.OK(p.t, err)
}

// rebootWith cuts a host's power, lets the VM write without it, and boots it after a change.
func (p *player) rebootWith(host string, change func() error) {
	p.cutPower(host)
	p.settle(20 * time.Second)
	p.write()
	must.OK(p.t, change())
	p.switchOn(host)
	p.poll(20*time.Second, func() bool { return p.isProtected() || p.hasRefused() })
}

// showForeignDevice has the path lead to another device for one boot.
func (p *player) showForeignDevice(host, image, foreign string) {
	data := bytes.Repeat([]byte("payroll "), len(p.readFile(image))/8)
	p.writeAt(foreign, data, 0)
	p.rebootWith(host, func() error { return errors.Join(os.Rename(image, image+".away"), os.Symlink(foreign, image)) })
	p.rebootWith(host, func() error { return os.Rename(image+".away", image) })
	if !bytes.Equal(p.readFile(foreign), data) {
		p.t.Error("OVERWRITTEN: a device that the VM never had")
	}
}

// mountLate has a host boot without its image, which then covers the new one that the VM has moved
// to.
func (p *player) mountLate(host, image string) {
	p.rebootWith(host, func() error { return os.Rename(image, image+".away") })
	p.typeCommand([]string{"migrate", other(host)}, false)
	p.poll(8*time.Second, p.isProtected)
	defer p.excuseOwnDamage(host)()
	must.OK(p.t, os.Rename(image+".away", image))
}
