// Package trial tries a site with a temporary VM: protected, loaded, and with its primary
// killed, on the real hosts and networks. It says what the site does and what stands in its way.
package trial

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"syscall"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/trial"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/guest"
	"colod/internal/hardware"
	"colod/internal/util/bounded"
)

// Options of a trial.
type Options struct {
	Client  *api.Client
	Request api.TrialRequest // but for the sizes
	Kernel  string           // files of the VM
	Initrd  string
	Program string        // colod, whose clients load the VM
	Load    time.Duration // how long the clients load the VM before the first QEMU is killed
	Fill    uint64        // bytes of memory that the VM fills before its last takeover
	// Restart restarts colod on this host; nil: that is not tried.
	Restart func(context.Context) error
	Say     func(string) // told of each step
}

// Report is the outcome of a trial. It holds nothing about other VMs.
type Report struct {
	Format    int             `json:"format"` // 1
	Time      time.Time       `json:"time"`
	Colod     string          `json:"colod"`
	OK        bool            `json:"ok"` // nothing bad stands in the way, and no client noticed more than a pause
	Error     string          `json:"error,omitempty"`
	Verdict   string          `json:"verdict"`
	Figures   Figures         `json:"figures"`
	Obstacles []Obstacle      `json:"obstacles"`
	Steps     []Step          `json:"steps"`
	Hosts     []api.TrialNode `json:"nodes"` // the hosts as they were when the VM was under load
	Clients   []client.Report `json:"clients"`
}

// Step is one line of the trial's story.
type Step struct {
	Seconds float64 `json:"seconds"` // since the beginning
	What    string  `json:"what"`
}

// Figures are what the site does. Those that were not reached are absent.
type Figures struct {
	ProtectS    float64       `json:"protect_s,omitempty"`     // from the VM's start, or the end of its unprotected run, until it was protected
	Checkpoints uint64        `json:"checkpoints,omitempty"`   // since the VM was protected
	PauseMS     api.Quantiles `json:"pause_ms"`                // for clients, per checkpoint
	DelayMS     api.Quantiles `json:"delay_ms"`                // that protection adds to an answer
	WireBps     float64       `json:"wire_bps,omitempty"`      // between the hosts under load, bytes per second
	RoundTripMS float64       `json:"round_trip_ms"`           // between the hosts, median
	RecordMS    float64       `json:"record_ms"`               // the witness's time for one write
	TakeoverMS  []float64     `json:"takeover_ms"`             // longest wait of a client, for each QEMU that was killed
	RestartMS   float64       `json:"restart_ms,omitempty"`    // the same, for the restart of colod
	Bytes       int64         `json:"bytes_checked,omitempty"` // by the clients

	MoveMS    []float64 `json:"move_ms,omitempty"`    // longest wait of a client, for each planned move
	SilenceMS float64   `json:"silence_ms,omitempty"` // the same, for the host that fell silent
	Costs     []Cost    `json:"costs,omitempty"`

	// longest wait of a new connection, for the host that fell silent
	NewConnectionMS float64 `json:"new_connection_ms,omitempty"`
	// longest wait of a client, for each new protection after the first
	ProtectPauseMS []float64   `json:"protect_pause_ms,omitempty"`
	Memory         *MemoryCost `json:"memory,omitempty"`
}

// Limits of what is waited for.
var (
	protectLimit = client.Stretch(6 * time.Minute)
	bootLimit    = client.Stretch(3 * time.Minute)
	moveLimit    = client.Stretch(25 * time.Second) // below the clients' own patience
)

const (
	endLimit  = 2 * time.Minute
	pollEvery = time.Second
)

// errFound ends a trial early: the obstacles say why.
var errFound = errors.New("the trial ended early")

// run is one trial in progress.
type run struct {
	Options
	began   time.Time
	report  *Report
	clients *client.Session
	begun   bool            // the hosts have the VM
	before  []api.TrialNode // as they were then
	looked  time.Time       // when their lease was renewed last
}

// Run makes the trial, and removes all that it has made, also when ctx ends.
func Run(ctx context.Context, o Options) *Report {
	r := &run{Options: o, began: time.Now(), report: &Report{Format: 1, Time: time.Now().UTC().Truncate(time.Second), Obstacles: []Obstacle{}}}
	err := r.run(ctx)
	if r.clients != nil {
		_ = r.clients.Close() // they have said what they saw
	}
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	// A colod that refused to begin has nothing of this trial, but maybe another one.
	if r.begun || ctx.Err() != nil || errors.Is(err, api.ErrUnreachable) || errors.Is(err, api.ErrLostContact) {
		r.step("removing the VM")
		ectx, cancel := context.WithTimeout(context.WithoutCancel(ctx), endLimit)
		defer cancel()
		if eerr := o.Client.EndTrial(ectx); eerr != nil {
			err = errors.Join(err, fmt.Errorf("remove the VM of the trial: %w", eerr))
		}
	}
	if err != nil && (!errors.Is(err, errFound) || !bad(r.report.Obstacles)) {
		r.report.Error = err.Error()
	}
	r.report.OK = err == nil && !bad(r.report.Obstacles)
	r.report.Verdict = formatVerdict(r.report)
	return r.report
}

func (r *run) step(what string, args ...any) {
	what = fmt.Sprintf(what, args...)
	r.report.Steps = append(r.report.Steps, Step{Seconds: time.Since(r.began).Round(100 * time.Millisecond).Seconds(), What: what})
	r.Say(what)
}

// found notes obstacles, each once. It reports whether one of them is bad.
func (r *run) found(all []Obstacle) bool {
	for _, o := range all {
		if !slices.ContainsFunc(r.report.Obstacles, func(p Obstacle) bool { return p.Name == o.Name && (p.What == o.What || !o.Bad) }) {
			r.report.Obstacles = append(r.report.Obstacles, o)
			if o.Bad {
				r.step("found: %s", o.What)
			}
		}
	}
	return bad(all)
}

func (r *run) run(ctx context.Context) error {
	t, err := r.begin(ctx)
	if err != nil {
		return err
	}
	first, second := t.Nodes[0].Node, t.Nodes[1].Node
	r.step("VM %s starts on host %s; host %s will run its secondary", t.Pair, first, second)
	unprotected, err := r.runUnprotected(ctx, t)
	if err != nil {
		return err
	}
	started := time.Now()
	if _, err = r.protected(ctx, first); err != nil {
		return err
	}
	r.report.Figures.ProtectS = time.Since(started).Seconds()
	if err := r.answers(ctx, first, bootLimit); err != nil {
		return err
	}
	r.step("measuring the protected VM")
	protected, err := r.timeProbes(ctx, t.Target)
	if err != nil {
		return err
	}
	r.report.Figures.Costs = listCosts(unprotected, protected)
	if err := r.load(ctx, t.Target); err != nil {
		return err
	}
	if err := r.travel(ctx, t); err != nil {
		return err
	}
	r.report.Clients, err = r.clients.Stop()
	r.clients = nil
	if err != nil {
		return err
	}
	return r.checked()
}

// runUnprotected waits for the VM's boot, and measures it alone.
func (r *run) runUnprotected(ctx context.Context, t *api.Trial) ([]float64, error) {
	if err := r.answers(ctx, t.Nodes[0].Node, bootLimit); err != nil {
		return nil, err
	}
	if err := services(ctx, t.Target); err != nil {
		return nil, err
	}
	r.step("measuring the VM without protection")
	return r.timeProbes(ctx, t.Target)
}

// journey lists the steps that take the VM to the other host. "" kills the primary's QEMU,
// TrialMove is a switchover, and TrialSilence imitates the loss of the primary's host for this VM
// only. EVPN blocks a MAC address that moves five times in 180 s (RFC 7432, section 15.1), so there
// are only four.
var journey = []string{"", api.TrialMove, api.TrialSilence, ""}

// travel takes the VM there and back, so that its address moves to the switch port of either
// host.
func (r *run) travel(ctx context.Context, t *api.Trial) error {
	f, hosts := &r.report.Figures, []string{t.Nodes[0].Node, t.Nodes[1].Node}
	for i, step := range journey {
		to := hosts[1-i%2]
		stopDialing := func() (float64, error) { return 0, nil }
		if step == api.TrialSilence {
			stopDialing = keepDialing(ctx, func(ctx context.Context) (time.Duration, error) { return dialEcho(ctx, t.Target) })
		}
		wait, err := r.leave(ctx, api.TrialLook{Step: step, On: hosts[i%2]}, to)
		newWait, dialErr := stopDialing()
		if err != nil {
			return err
		}
		if dialErr != nil && ctx.Err() == nil {
			r.found([]Obstacle{{Name: "clients", Bad: true, What: fmt.Sprintf("A new connection failed during a takeover: %v.", dialErr),
				Cure: "Please send this report to the developers of colod."}})
			return errFound
		}
		switch step {
		case api.TrialMove:
			f.MoveMS = append(f.MoveMS, wait)
		case api.TrialSilence:
			notWaited := float64(max(0, t.Nodes[0].TimeoutMS-trial.LongestSilence.Milliseconds()))
			f.SilenceMS, f.NewConnectionMS = wait+notWaited, newWait+notWaited
		default:
			f.TakeoverMS = append(f.TakeoverMS, wait)
		}
		r.step("all clients continue on the same connections; the longest wait was %.0f ms", wait)
		if err := r.answers(ctx, to, moveLimit); err != nil {
			return err
		}
		switch i {
		case len(journey) - 1:
			f.Memory = calculateMemoryCost(f, r.Fill)
		case len(journey) - 2:
			err = r.protectFilled(ctx, t.Target, to)
		default:
			err = r.protectAgain(ctx, to)
		}
		if err == nil && i == 0 && r.Restart != nil {
			err = r.restart(ctx) // this host now has the secondary, so the VM does not move
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// protectAgain protects the VM, whose primary is on host active, and notes the clients' longest
// wait.
func (r *run) protectAgain(ctx context.Context, active string) error {
	if _, err := r.clients.Mark(); err != nil {
		return err
	}
	if _, err := r.protected(ctx, active); err != nil {
		return err
	}
	wait, err := r.goOn(ctx, active)
	if err == nil {
		r.report.Figures.ProtectPauseMS = append(r.report.Figures.ProtectPauseMS, wait)
	}
	return err
}

// begin gives the VM to the hosts.
func (r *run) begin(ctx context.Context) (*api.Trial, error) {
	kernel, err := os.Open(r.Kernel)
	if err != nil {
		return nil, err
	}
	defer kernel.Close()
	initrd, err := os.Open(r.Initrd)
	if err != nil {
		return nil, err
	}
	defer initrd.Close()
	for f, size := range map[*os.File]*int64{kernel: &r.Request.Kernel, initrd: &r.Request.Initrd} {
		st, err := f.Stat()
		if err != nil {
			return nil, err
		}
		*size = st.Size()
	}
	r.step("sending the VM to both hosts (%d MB)", (r.Request.Kernel+r.Request.Initrd)/1e6)
	r.Request.Full, r.Request.ExtraMemory = true, calculateExtraMemory(r.Fill)
	t, err := r.Client.BeginTrial(ctx, r.Request, kernel, initrd)
	if err != nil {
		return nil, err
	}
	r.begun, r.before = true, t.Nodes
	r.report.Hosts, r.report.Colod = t.Nodes, t.Nodes[0].Colod
	if !t.Full { // the daemon did not know the other host's processors
		return nil, fmt.Errorf("host %s has not described itself yet: repeat the trial", t.Nodes[1].Node)
	}
	if r.Fill > 0 {
		err = checkFreeMemory(t.Nodes, trial.Memory+r.Request.ExtraMemory)
	}
	return t, err
}

// look asks both hosts for the VM's state. That renews the trial's lease, without which the hosts
// remove the VM. With sight, each host also probes whether the VM answers it. A restarted colod may
// take a moment to answer.
func (r *run) look(ctx context.Context, sight bool) (*api.Trial, error) {
	for end := time.Now().Add(moveLimit); ; {
		t, err := r.Client.LookAtTrial(ctx, api.TrialLook{Sight: sight, Client: r.clients != nil})
		if err == nil {
			r.looked = time.Now()
			countFrom(r.before, t.Nodes)
			return t, nil
		}
		if !errors.Is(err, api.ErrUnreachable) || time.Now().After(end) {
			return t, err
		}
		if err := bounded.Sleep(ctx, pollEvery/5); err != nil {
			return nil, err
		}
	}
}

// countFrom takes from the counts of heartbeats what was counted before the trial.
func countFrom(before, now []api.TrialNode) {
	for i := range now {
		for j := range now[i].Paths {
			p := &now[i].Paths[j]
			if i >= len(before) || j >= len(before[i].Paths) || before[i].Paths[j].Sent > p.Sent { // colod was restarted since
				continue
			}
			p.Sent -= before[i].Paths[j].Sent
			p.Lost -= min(p.Lost, before[i].Paths[j].Lost)
		}
	}
}

// protected waits until the VM is protected, with its primary on the given host, or on any if that
// is "".
func (r *run) protected(ctx context.Context, active string) (*api.Trial, error) {
	last, why := "", ""
	missing := time.Time{} // since when a host does not answer
	limit := protectLimit + time.Duration(r.Fill>>30)*client.Stretch(30*time.Second)
	for end := time.Now().Add(limit); time.Now().Before(end); {
		t, err := r.look(ctx, false)
		if err != nil {
			return nil, err
		}
		ready := 0
		if !slices.ContainsFunc(t.Nodes, unreachable) {
			missing = time.Time{}
		} else if missing.IsZero() {
			missing = time.Now()
		} else if time.Since(missing) > moveLimit {
			r.found(onHosts(t.Nodes))
			return nil, errFound
		}
		for _, n := range t.Nodes {
			if n.RecordProblem != "" {
				r.found(onHosts(t.Nodes))
				return nil, errFound
			}
			if n.Pair.Protected() && (active == "" || n.Pair.Speaker == active) {
				ready++
			}
			if n.Pair.Role == "speaker" && n.Pair.Reason != "" {
				why = n.Pair.Reason
			}
			if n.Pair.State == "solo" {
				if _, err := r.Client.LookAtTrial(ctx, api.TrialLook{Step: api.TrialProtect, On: n.Node}); err != nil {
					return nil, err
				}
			}
		}
		cause, isUnprotected := pair.CutNotProtected(why)
		switch pair.FindObstacle(why) {
		case pair.ObstacleFeatures:
			r.found([]Obstacle{{Name: "processor", Bad: true, What: "The VM is not protected: " + cause,
				Cure: "The trial has the processor of this host's first VM. Set vm.cpu of that VM to a model that both hosts have."}})
			return nil, errFound
		case pair.ObstacleVendor:
			r.found([]Obstacle{{Name: "processor", Bad: true, What: "The VM is not protected, because " + hardware.VendorRisk + ".",
				Cure: "The trial has the processor of this host's first VM. For that VM, " + hardware.VendorCure + "."}})
			return nil, errFound
		case pair.ObstacleNoKVM:
			r.found([]Obstacle{{Name: "kvm", Bad: true, What: "The VM is not protected: " + cause,
				Cure: "Enable virtualisation in the firmware of both hosts, or nested virtualisation if they are virtual machines. colod doctor shows more."}})
			return nil, errFound
		}
		if ready == len(t.Nodes) {
			r.step("protected: host %s runs the primary, host %s the secondary", t.Nodes[0].Pair.Speaker, t.Nodes[0].Pair.Standby)
			return t, nil
		}
		if why != last && isUnprotected { // the others repeat its own steps
			r.Say(why)
			last = why
		}
		if err := bounded.Sleep(ctx, pollEvery); err != nil {
			return nil, err
		}
	}
	t, err := r.look(ctx, false)
	if err != nil {
		return nil, err
	}
	r.found(append(onHosts(t.Nodes), Obstacle{Name: "unprotected", Bad: true, What: fmt.Sprintf("The VM was not protected within %s: %s.", limit, why),
		Cure: "See the log of colod on both hosts (journalctl -u colod)."}))
	return nil, errFound
}

// answers waits until the VM answers both hosts, and looks for what keeps it from that.
func (r *run) answers(ctx context.Context, active string, limit time.Duration) error {
	again := 0
	for end := time.Now().Add(limit); ; {
		t, err := r.look(ctx, true)
		if err != nil {
			return err
		}
		if r.found(onHardware(t.Nodes)) || slices.ContainsFunc(t.Nodes, func(n api.TrialNode) bool { return n.RecordProblem != "" }) {
			r.found(onHosts(t.Nodes))
			return errFound
		}
		all := onNetwork(t, active)
		if len(all) == 0 {
			return nil
		}
		// While the VM boots it answers nobody. What only one host sees counts when it is seen
		// again.
		if all[0].Name != "host" {
			again++
		}
		if again > 2 || time.Now().After(end) {
			r.report.Hosts = t.Nodes
			r.found(append(all, onHosts(t.Nodes)...))
			return errFound
		}
		if err := bounded.Sleep(ctx, pollEvery); err != nil {
			return err
		}
	}
}

// services waits until the VM has all services that the clients use: they do not start in one
// moment.
func services(ctx context.Context, target string) error {
	ctx, cancel := context.WithTimeout(ctx, bootLimit)
	defer cancel()
	for _, port := range []int{7, guest.PortHTTP, 6379} {
		for {
			c, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(target, strconv.Itoa(port)))
			if err == nil {
				c.Close()
				break
			}
			if bounded.Sleep(ctx, pollEvery/5) != nil {
				return fmt.Errorf("the VM's service on port %d has not started: %w", port, err)
			}
		}
	}
	return nil
}

// load starts the clients and measures what the site does while they work.
func (r *run) load(ctx context.Context, target string) error {
	if err := services(ctx, target); err != nil {
		return err
	}
	r.step("clients check each byte of the VM's answers for %s", r.Load)
	cmd := exec.CommandContext(ctx, r.Program, "lab", "client")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C is for this process to answer
	var err error
	r.clients, err = client.Start(cmd, []client.Load{
		{Kind: client.Echo, Host: target, Rate: 20e3}, {Kind: client.Counter, Host: target, Rate: 4}, {Kind: client.Redis, Host: target, Rate: 4, Size: 1},
	})
	if err != nil {
		return err
	}
	if _, err := r.clients.Await(bootLimit, func(c client.Report) bool { return c.Bytes > 0 || c.Rounds > 0 }); err != nil {
		return err
	}
	before, err := r.look(ctx, false)
	if err != nil {
		return err
	}
	began := time.Now()
	var after *api.Trial
	for {
		if err := bounded.Sleep(ctx, min(r.Load-time.Since(began), trialPoll)); err != nil {
			return err
		}
		if after, err = r.look(ctx, false); err != nil {
			return err
		}
		if time.Since(began) >= r.Load {
			break
		}
	}
	r.report.Hosts = after.Nodes
	r.measure(before, after, time.Since(began))
	r.found(onHosts(after.Nodes))
	return nil
}

// trialPoll is how often the hosts hear that the trial goes on: well within their lease of a
// minute.
const trialPoll = 5 * time.Second

func (r *run) measure(before, after *api.Trial, took time.Duration) {
	f, a, b := &r.report.Figures, &after.Nodes[0].Pair, &before.Nodes[0].Pair
	f.Checkpoints = a.Checkpoints.Count
	f.PauseMS = a.Checkpoints.PauseMS
	f.DelayMS = api.Quantiles{P50: a.HoldUS.P50 / 1000, P99: a.HoldUS.P99 / 1000, Max: a.HoldUS.Max / 1000}
	wire := func(p *api.PairStatus) float64 { return float64(p.Checkpoints.Bytes + p.Path.LinkIn + p.Path.LinkOut) }
	f.WireBps = (wire(a) - wire(b)) / took.Seconds()
	for _, p := range after.Nodes[0].Paths {
		if p.Path == 0 {
			f.RoundTripMS = p.RTTP50US / 1000
		}
	}
	f.RecordMS = after.Nodes[0].RecordMS
}

// leave takes the primary from its host by a step, or else kills it. It returns the clients'
// longest wait.
func (r *run) leave(ctx context.Context, how api.TrialLook, to string) (float64, error) {
	_, err := r.clients.Mark()
	switch {
	case err != nil:
	case how.Step == "":
		err = r.Client.KillTrial(ctx)
	default:
		_, err = r.Client.LookAtTrial(ctx, how)
	}
	if err != nil {
		return 0, err
	}
	what := map[string]string{"": "the primary was killed", api.TrialMove: "the VM was moved", api.TrialSilence: "host " + how.On + " fell silent for this VM"}
	r.step("%s; host %s takes over", what[how.Step], to)
	return r.goOn(ctx, to)
}

// goOn waits until the VM is active on a host and each client has got more from it there. It
// returns the longest time that a client waited.
func (r *run) goOn(ctx context.Context, active string) (float64, error) {
	var before []client.Report // when the VM was active there
	for end := time.Now().Add(moveLimit); ; {
		t, err := r.look(ctx, false)
		if err != nil {
			return 0, err
		}
		now, err := r.clients.Report()
		if err != nil {
			return 0, err
		}
		far := t.Nodes[1]
		now = append(now, client.Report{Name: "on " + far.Node, Kind: client.Echo, Rounds: far.Echoes, Error: far.ClientProblem})
		r.report.Clients = now
		wait, all := 0.0, before != nil
		for i, c := range now {
			wait, all = max(wait, c.PauseMS), all && (c.Bytes > before[i].Bytes || c.Rounds > before[i].Rounds)
			if c.Error != "" {
				return 0, r.checked()
			}
		}
		if all {
			return wait, nil
		}
		if before == nil && slices.ContainsFunc(t.Nodes, func(n api.TrialNode) bool { return n.Node == active && n.Pair.Role == "speaker" }) {
			before = now
		}
		if time.Now().After(end) {
			if t, err = r.look(ctx, true); err != nil {
				return 0, err
			}
			r.report.Hosts = t.Nodes
			if !r.found(append(onNetwork(t, active), onHosts(t.Nodes)...)) {
				r.found([]Obstacle{{Name: "takeover", Bad: true, What: fmt.Sprintf("A client got no further answers within %s after the VM went to host %s.", moveLimit, active),
					Cure: "Check the hosts' firewalls, and that the switches carry the bridges' MTU. Otherwise, please send this report to the developers of colod."}})
			}
			return 0, errFound
		}
		if err := bounded.Sleep(ctx, pollEvery/5); err != nil {
			return 0, err
		}
	}
}

// restart restarts colod on this host, whose VMs run on.
func (r *run) restart(ctx context.Context) error {
	if _, err := r.clients.Mark(); err != nil {
		return err
	}
	r.step("restarting colod on this host; its VMs keep running")
	if err := r.Restart(ctx); err != nil {
		return fmt.Errorf("restart colod: %w", err)
	}
	t, err := r.protected(ctx, "")
	if err != nil {
		return err
	}
	wait, err := r.goOn(ctx, t.Nodes[0].Pair.Speaker)
	r.report.Figures.RestartMS = wait
	return err
}

// checked looks at what the clients saw.
func (r *run) checked() error {
	for _, c := range r.report.Clients {
		r.report.Figures.Bytes += c.Bytes
		if !c.Clean() {
			r.found([]Obstacle{{Name: "clients", Bad: true,
				What: fmt.Sprintf("A client (%s) noticed more than a pause: %d bytes lost, %d repeated, %d changed. %s", c.Kind, c.Lost, c.Repeated, c.Corrupt, c.Error),
				Cure: "Please send this report to the developers of colod."}})
		}
	}
	if bad(r.report.Obstacles) {
		return errFound
	}
	return nil
}
