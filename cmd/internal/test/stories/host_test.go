package stories

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/rs/zerolog"
	"golang.org/x/sys/unix"

	"colod/cmd/internal/test/stories/imagetool"
	"colod/coordinator"
	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/host/preflight"
	"colod/proxy"
	"colod/qmp"
)

// A host is a process with the daemon and the stand-in for QEMU. So SIGKILL is a power cut after
// which no clean-up runs, and each boot has its own ID, on which colod's trust in an image depends.

// hostVariable has the directory of the host that this process is to be.
const hostVariable = "COLOD_STORY_HOST"

// order is what a story asks of a host, on its standard input. The answer is a list of strings.
type order struct {
	What    string // images, write, cache, doom or halt
	N       int
	Markers []string
}

// hostPlatform launches stand-ins, after the same preparation of the disks as on a real host.
type hostPlatform struct {
	*platformtest.Platform
	stateDir string
	qemu     atomic.Pointer[standInQEMU]
	isDoomed atomic.Bool // it loses power when it has won the record, before it sends anything
}

type doomedPath struct {
	*platformtest.DataPath
	host *hostPlatform
}

func (d doomedPath) Promote(ctx context.Context) error {
	if d.host.isDoomed.Load() {
		unix.Exit(0)
	}
	return d.DataPath.Promote(ctx)
}

func (h *hostPlatform) OpenDataPath(p *config.Pair, path platform.Path, log zerolog.Logger, events func(proxy.Event)) (platform.DataPath, error) {
	d, err := h.Platform.OpenDataPath(p, path, log, events)
	if err != nil {
		return nil, err
	}
	return doomedPath{d.(*platformtest.DataPath), h}, nil
}

func (h *hostPlatform) LaunchQEMU(ctx context.Context, p *config.Pair, dir string, incoming bool) (platform.QEMU, error) {
	layout := machine.Disks(p, h.stateDir)
	if _, err := machine.PrepareDisks(ctx, layout, incoming); err != nil {
		return nil, err
	}
	plain, err := h.Platform.LaunchQEMU(ctx, p, dir, incoming)
	if err != nil {
		return nil, err
	}
	v := &standInQEMU{QEMU: plain.(*platformtest.QEMU)}
	if err := v.open(ctx, layout, dir, incoming); err != nil {
		return nil, errors.Join(err, v.Kill(ctx))
	}
	h.qemu.Store(v)
	return v, nil
}

func (h *hostPlatform) AdoptQEMU(context.Context, string) (platform.QEMU, error) {
	if v := h.qemu.Load(); v != nil && v.Lives() {
		return v, nil
	}
	return nil, qmp.ErrNoQEMU
}

func (h *hostPlatform) WatchNetwork(func()) (func(), error) { return func() {}, nil }

// obey carries out an order to the VM.
func (h *hostPlatform) obey(o order) (answer []string) {
	v := h.qemu.Load()
	switch {
	case v == nil || !v.Lives():
	case o.What == "images":
		for _, m := range v.images {
			answer = append(answer, m.Name())
		}
	case o.What == "doom":
		h.isDoomed.Store(true)
	case o.What == "cache":
		v.lastWords.Store(&o)
	case o.What == "write" && v.save(o):
		// The answer to a client leaves if the secondary has the write too, or the VM may run
		// alone.
		v.mu.Lock()
		replica := v.nodes["colod-remote0"]
		replicated := replica != nil && replica.attached
		v.mu.Unlock()
		if role := h.DataPath().Stats().Role; role == "solo" || role == "primary" && replicated {
			return o.Markers
		}
	}
	return answer
}

// runHost boots a host, and returns when it has shut down.
func runHost(dir string) error {
	if err := unix.Mount(filepath.Join(dir, "r", "boot_id"), "/proc/sys/kernel/random/boot_id", "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("%s: a boot ID in a mount namespace: %w", unknownToStandIn, err)
	}
	preflight.CheckBridge = func(string) error { return nil }
	tool, err := net.Listen("unix", os.Getenv(imagetool.Socket))
	if err != nil {
		return err
	}
	go accept(tool, serveImageTool)
	cfg, err := config.Load(filepath.Join(dir, "colod.yaml"))
	if err != nil {
		return err
	}
	h := &hostPlatform{Platform: platformtest.NewPlatform(cfg, platformtest.NewHosts()), stateDir: cfg.StateDir}
	ctx, halt := context.WithCancel(context.Background())
	defer halt()
	zerolog.TimeFieldFormat = "15:04:05.000"
	daemon, err := coordinator.NewDaemon(coordinator.Options{
		Config: cfg, Version: "story", Platform: h, Log: zerolog.New(os.Stderr).Level(zerolog.InfoLevel).With().Timestamp().Logger(),
		HostEnds: func(context.Context) bool { return true },
		Notify: func(state string) {
			if state == "READY=1" {
				fmt.Println("[]")
			}
		},
	})
	if err != nil {
		return err
	}
	go func() {
		for in := json.NewDecoder(os.Stdin); ; {
			var o order
			if in.Decode(&o) != nil {
				unix.Exit(0) // the test has ended
			} else if o.What == "halt" {
				halt()
			}
			json.NewEncoder(os.Stdout).Encode(h.obey(o))
		}
	}()
	return daemon.Run(ctx)
}
