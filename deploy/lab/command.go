package lab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"colod/deploy/lab/line"
	"colod/deploy/lab/workload/client"
	"colod/deploy/lab/workload/guest"
	"colod/deploy/lab/workload/image"
	"colod/internal/sys/toolpath"
)

// Command returns "colod lab" with all its subcommands.
func Command(inspect ImageInspector) *cobra.Command {
	var name string
	root := &cobra.Command{
		Use:   "lab",
		Short: "Try colod on this machine: hosts, VMs, clients and faults",
		Long: `The lab makes a client, two hosts and a switch as network namespaces, runs one
colod daemon in each host and a real, protected VM on them, and breaks things on demand.

It needs root and a Linux machine with QEMU; the VM's kernel and programs are downloaded
from Debian into a cache and not installed. Everything is removed by 'colod lab down'.`,
		Example: `  colod lab up
  colod lab exec client -- curl -s http://192.0.2.10/counter
  colod lab fault kill-vm
  colod lab status
  colod lab down`,
		PersistentPreRun: func(*cobra.Command, []string) { toolpath.Complete() },
	}
	root.PersistentFlags().StringVar(&name, "name", DefaultName, "name of the lab; labs of different names do not touch each other")
	root.AddCommand(upCommand(&name, inspect), downCommand(&name), execCommand(&name), faultCommand(&name), statusCommand(&name),
		listCommand(), demoCommand(&name), tortureCommand(&name), client.Command(), vmCommand(), keepCommand(), routerCommand())
	return root
}

func vmCommand() *cobra.Command {
	return &cobra.Command{
		Use: "guest", Short: "Run inside the lab's virtual machine", Hidden: true, Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error { return guest.Main() },
	}
}

// vmInfo is what a client has to know of the VM.
type vmInfo struct {
	IPv4     string          `json:"ipv4"`
	IPv6     string          `json:"ipv6"`
	Services []guest.Service `json:"services"`
	SSHKey   string          `json:"ssh_key"`
	Known    string          `json:"known_hosts"`
	CACert   string          `json:"ca_cert"`
}

// info is the answer of "lab up --json".
type info struct {
	Name    string   `json:"name"`
	VM      vmInfo   `json:"guest"`
	MoreVMs []VM     `json:"more_vms,omitempty"`
	Hosts   []string `json:"nodes"`
	Primary string   `json:"speaker"`
	State   string   `json:"state"`
	Mode    string   `json:"mode,omitempty"`
	Accel   string   `json:"accel"`
	Shim    string   `json:"shim,omitempty"`
	Dir     string   `json:"dir"`
}

func (l *Lab) info(ctx context.Context) (info, error) {
	g := vmInfo{IPv4: l.IPv4OfVM(), Services: []guest.Service{}}
	if l.state.Own == nil {
		g = vmInfo{
			IPv4: image.IPv4, IPv6: image.IPv6, Services: guest.Services,
			SSHKey: l.state.SSHKey, Known: l.state.Known, CACert: l.state.CACert,
		}
	}
	i := info{
		Name: l.Name, VM: g, MoreVMs: ListVMs(l)[1:],
		Hosts: l.Hosts(), Primary: HostA, State: "unprotected", Accel: l.state.Accel, Shim: l.state.Shim, Dir: l.dir,
	}
	if l.state.Native {
		i.Hosts = []string{HostA}
		return i, nil
	}
	st, err := l.Status(ctx)
	if err != nil {
		return i, err
	}
	i.Primary, i.State, i.Mode = st.Speaker, st.State, st.Mode
	return i, nil
}

func upCommand(name *string, inspect ImageInspector) *cobra.Command {
	opt := Options{}
	own := Own{inspect: inspect}
	asJSON := false
	c := &cobra.Command{
		Use: "up", Short: "Make a lab and wait until its VM is protected",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("unknown argument %q: to try the disk image of a VM of yours, write --image %[1]s", args[0])
			}
			return nil
		},
		Long: `Up makes a lab with the lab's own VM, or, with --image, with a VM of yours.

A VM of yours starts from a disk image (qcow2, raw or another format of qemu-img). The file is only read: what the VM writes
goes to a layer that ends with the lab. The VM gets its network settings by DHCP, or keeps its fixed address.`,
		Example: `  colod lab up
  colod lab up --name two --smp 2 --memory 512M --json
  colod lab up --vms 8 --defaults
  colod lab up --native
  colod lab up --image web1.qcow2 --memory 2G
  colod lab up --image web1.qcow2 --mac 52:54:00:12:34:56 --address 10.0.0.5/24`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			start := time.Now()
			opt.Name = *name
			opt.Progress = stepPrinter(cmd.ErrOrStderr(), start)
			if own.Image != "" {
				opt.Own = &own
				if !cmd.Flags().Changed("memory") {
					opt.Memory = "1G"
				}
			} else if own.MAC != "" || own.Address != "" || own.UEFI || own.SCSI || own.Old {
				return errors.New("--mac, --address, --uefi, --scsi and --no-virtio are settings of a VM of yours: name its disk with --image")
			}
			l, err := Up(ctx, opt)
			if err != nil && ctx.Err() != nil {
				return errors.New("interrupted; the lab is removed")
			}
			if err != nil {
				return err
			}
			i, err := l.info(ctx)
			if err != nil {
				return err
			}
			if asJSON {
				return printJSON(cmd.OutOrStdout(), i)
			}
			if l.state.Own != nil {
				l.printOwn(cmd.OutOrStdout(), i, time.Since(start))
				return nil
			}
			fmt.Fprintf(cmd.OutOrStdout(), "lab %s: %s, primary %s, VM %s and %s, %.1f s\n", l.Name, i.State, i.Primary,
				i.VM.IPv4, i.VM.IPv6, time.Since(start).Seconds())
			for _, g := range i.MoreVMs {
				fmt.Fprintf(cmd.OutOrStdout(), "VM %s: %s and %s\n", g.Name, g.IPv4, g.IPv6)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "try: colod lab exec client -- curl -s http://%s/counter\n", i.VM.IPv4)
			return nil
		},
	}
	f := c.Flags()
	labFlags(c, &opt)
	f.IntVar(&opt.VMs, "vms", 1, fmt.Sprintf("number of VMs, at most %d: guest2 is at 192.0.2.102, and so on. Each takes about three times its memory", maxVMs))
	f.StringVar(&own.Image, "image", "", "disk image of a VM of yours; the file is only read")
	f.StringVar(&own.MAC, "mac", "", "with --image: MAC address of its network card, if its network settings belong to one")
	f.StringVar(&own.Address, "address", "", "with --image: its fixed IPv4 address and network, such as 10.0.0.5/24; else it may ask by DHCP")
	f.BoolVar(&own.UEFI, "uefi", false, "with --image: it boots by UEFI, not BIOS")
	f.BoolVar(&own.SCSI, "scsi", false, "with --image: its disk is /dev/sda, not /dev/vda")
	f.BoolVar(&own.Old, "no-virtio", false, "with --image: it has no drivers of virtio, and gets an IDE disk and an Intel network card")
	f.StringVar(&opt.Line, "line", "", "put the client behind a line with some of these properties: "+line.Example)
	f.BoolVar(&opt.Router, "router", false, fmt.Sprintf("the VM routes between the client and the host inside, which has %s, and %s behind NAT", image.RoutedIPv4, image.MaskedIPv4))
	f.BoolVar(&opt.Native, "native", false, "one unprotected VM, without colod, for comparison")
	f.BoolVar(&asJSON, "json", false, "print the result as JSON")
	return c
}

// labFlags are the flags that say what lab to make.
func labFlags(c *cobra.Command, opt *Options) {
	f := c.Flags()
	f.StringVar(&opt.Mode, "mode", "lockstep", "mode of protection: lockstep or epoch")
	f.DurationVar(&opt.Interval, "interval", 0, "of checkpoints in the mode epoch; 0: colod's default")
	f.DurationVar(&opt.LatencyBound, "latency-bound", 0, "of output in the mode epoch; 0: none")
	f.IntVar(&opt.SMP, "smp", 1, "processors of the VM")
	f.StringVar(&opt.Memory, "memory", "256M", "memory of the VM")
	f.IntVar(&opt.Cards, "cards", 1, fmt.Sprintf("network cards of the VM, at most %d: the second one is at %s, a third one at %s", maxCards, CardIPv4(1), CardIPv4(2)))
	f.StringVar(&opt.Disk, "disk", "", "size of a replicated disk with an ext4 file system, on which redis keeps its data; empty for none")
	f.Lookup("disk").NoOptDefVal = "64M"
	f.BoolVar(&opt.Frail, "frail", false, "give each host disks that can get slow, hang, fill up and fail")
	f.StringSliceVar(&opt.FileSystems, "file-system", nil, "give each host a file system of its own, for the fault cut-power: ext4, xfs, or ext4,xfs for one of each")
	f.StringVar(&opt.Accel, "accel", "auto", "kvm, tcg, or auto: KVM where it works")
	f.StringVar(&opt.CPU, "cpu", "", "model of the VM's processor, such as qemu64; empty: host with KVM")
	f.StringVar(&opt.Machine, "machine", "", "type of the VM's machine, such as q35; empty: pc")
	f.StringVar(&opt.QEMU, "qemu", "", "program that runs the VM, to try a version; empty: qemu-system-x86_64 as it is installed")
	f.StringVar(&opt.LogLevel, "log", "info", "what the daemons log: debug, info, warn or error")
	f.StringVar(&opt.Differences, "differences", "", "memory for remembering sent pages, so that checkpoints send only what has changed in them: a size, 0M for none, or empty for colod's default")
	f.StringVar(&opt.Encryption, "encryption", "plain", "of the state stream between the hosts: tls or plain")
	f.BoolVar(&opt.Defaults, "defaults", false, "run colod as on real hosts, with TLS and etcd, whatever --arbiter and --encryption say")
	opt.Unaided = true
	f.BoolFunc("eased", "for counting checkpoints: output of an emulated VM waits longer, and the lab's VM sends nothing unasked", func(value string) error {
		eased, err := strconv.ParseBool(value)
		opt.Unaided = !eased
		return err
	})
	f.StringVar(&opt.Wire, "wire", "", "rate of the wire between the hosts, such as 1gbit; empty for no limit")
	f.StringVar(&opt.DiskFile, "disk-file", "", "size of a file on the disk, which the VM reads at a GET of /files/disk/1; empty for none")
	f.IntVar(&opt.Hosts, "nodes", 2, "2, or 3: host c is a spare")
	f.BoolVar(&opt.Registered, "registered", false, "leave host c out of the VM's list: it is found in the registry")
	f.BoolVar(&opt.Agent, "agent", false, "run the QEMU guest agent in the VM")
	f.BoolVar(&opt.Crashes, "on-crash-reboot", false, "reboot the VM when it crashes or hangs")
	f.BoolVar(&opt.Screen, "screen", false, "give the lab's VM a screen and a keyboard; that of --image always has them")
	f.IntVar(&opt.Paths, "paths", 1, "wires between the hosts: 1, or 2 with one more for heartbeats")
	f.StringVar(&opt.Witness, "arbiter", "file", "where the ownership record is: file (a directory) or etcd (real members)")
	f.IntVar(&opt.Members, "members", 1, "members of etcd: 1 or 3")
	f.DurationVar(&opt.Timeout, "heartbeat-timeout", defaultTimeout, "silence after which a host counts as lost")
	f.DurationVar(&opt.Hold, "hold", 0, "least time that an answer waits for the secondary's, for slow hosts (hold.min)")
	f.StringToStringVar(&opt.Releases, "release", nil, "colod binary of a host that runs another release: b=/path/to/colod")
	f.BoolVar(&opt.NoRestart, "no-restart", false, "leave a daemon that ended; else it is started again as systemd does")
}

// stepPrinter prints each step with the time since start.
func stepPrinter(w io.Writer, start time.Time) func(string) {
	return func(s string) { fmt.Fprintf(w, "%6.1f s  %s\n", time.Since(start).Seconds(), s) }
}

func printJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

func downCommand(name *string) *cobra.Command {
	all := false
	c := &cobra.Command{
		Use: "down", Short: "End the lab and remove everything it made", Args: cobra.NoArgs,
		Example: "  colod lab down\n  colod lab down --all",
		RunE: func(cmd *cobra.Command, _ []string) error {
			names := []string{*name}
			if all {
				names = Names()
			}
			var errs []error
			for _, n := range names {
				if err := Down(cmd.Context(), n); err != nil {
					errs = append(errs, err)
				}
			}
			return errors.Join(errs...)
		},
	}
	c.Flags().BoolVar(&all, "all", false, "end every lab on this machine")
	return c
}

func listCommand() *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the labs on this machine", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			for _, n := range Names() {
				fmt.Fprintln(cmd.OutOrStdout(), n)
			}
			return nil
		},
	}
}

func execCommand(name *string) *cobra.Command {
	return &cobra.Command{
		Use:     "exec client|a|b|inside -- COMMAND...",
		Short:   "Run a program on one of the lab's hosts",
		Example: "  colod lab exec client -- curl -s http://192.0.2.10/counter\n  colod lab exec b -- ip addr",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) < 2 {
				return errors.New("name a host and a command, such as: colod lab exec client -- ping -c 3 192.0.2.10")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			l, err := Open(*name)
			if err != nil {
				return err
			}
			if err := checkHost(args[0], l.Namespaces()); err != nil {
				return err
			}
			path, err := exec.LookPath("ip")
			if err != nil {
				return fmt.Errorf("run in %s: %w (package iproute2)", args[0], err)
			}
			return syscall.Exec(path, append([]string{"ip", "netns", "exec", l.ns(args[0])}, args[1:]...), os.Environ())
		},
	}
}

func faultCommand(name *string) *cobra.Command {
	f := Fault{}
	c := &cobra.Command{
		Use:   "fault KIND",
		Short: "Cause a fault, or repair it",
		Long: `Cause a fault in the lab, or repair it. Without --node the fault hits the primary's host
(thaw-vm, thaw-colod and heal: every host).

  kill-vm        SIGKILL the host's QEMU
  kill-node      the whole host dies at once, with its network and every process
  cut-power      kill-node, and what the host had not synced is lost (needs lab up --file-system)
  kill-colod     SIGKILL the host's colod; its VM keeps running
  restart-colod  stop the host's colod and start it again
  freeze-vm      SIGSTOP the host's QEMU; thaw-vm: SIGCONT
  mute-vm        take the VM's network device down: the VM keeps running; unmute-vm: up
  freeze-colod   SIGSTOP the host's colod; thaw-colod: SIGCONT
  partition      cut the hosts from each other; --from a --to b: this direction only
  isolate        cut all wires of the host: to its peers, the clients, the witness
  cut-path       cut path --path N between the hosts, all without it
  cut-lan        pull the host's cable to the clients: its network card loses the carrier
  cut-arbiter    cut wires to the witness: all hosts', --node's or --member's
  blip           cut path --path N, or all, and repair it after --for
  stop-arbiter   kill the members of etcd, or --member; start-arbiter: start them
  slow-disk      each write to the host's --disk takes --delay (these four need lab up --frail)
  hang-disk      that disk does not answer
  fill-disk      it has no free space
  fail-disk      it fails each write, below the page cache
  starve-vm      the host's QEMU gets 3 % of a processor
  heal           repair all wires and parts, thaw and start what was killed (with --node: on that host)`,
		Example: `  colod lab fault kill-vm
  colod lab fault partition --from a --to b
  colod lab fault blip --path 1 --for 2s
  colod lab fault stop-arbiter --member m2
  colod lab fault heal`,
		Args:      cobra.ExactArgs(1),
		ValidArgs: FaultKinds,
		RunE: func(cmd *cobra.Command, args []string) error {
			l, err := Open(*name)
			if err != nil {
				return err
			}
			ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGINT, syscall.SIGTERM)
			defer stop()
			f.Kind = args[0]
			said, err := l.Break(ctx, f)
			if err != nil {
				return err
			}
			fmt.Fprintln(cmd.OutOrStdout(), said)
			return nil
		},
	}
	c.Flags().StringVar(&f.Host, "node", "", "the host to hit: a, b or c")
	c.Flags().StringVar(&f.From, "from", "", "partition: the host whose frames are lost")
	c.Flags().StringVar(&f.To, "to", "", "partition: the host that they do not reach")
	c.Flags().IntVar(&f.Path, "path", AllPaths, "cut-path, blip: the path, counted from 0; -1 for all")
	c.Flags().StringVar(&f.Member, "member", "", "stop-arbiter, start-arbiter, cut-arbiter: the member, m1 to m3")
	c.Flags().StringVar(&f.Disk, "disk", ImagesDisk, "faults of disks: images, or state for that of state_dir")
	c.Flags().DurationVar(&f.Delay, "delay", defaultDelay, "slow-disk: the time for each write")
	c.Flags().DurationVar(&f.For, "for", time.Second, "blip: how long")
	return c
}

func statusCommand(name *string) *cobra.Command {
	asJSON := false
	c := &cobra.Command{
		Use: "status", Short: "Show the lab's state", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			l, err := Open(*name)
			if err != nil {
				return err
			}
			st, err := l.Status(cmd.Context())
			if err != nil {
				return err
			}
			if asJSON {
				return printJSON(cmd.OutOrStdout(), st)
			}
			printStatus(cmd.OutOrStdout(), st)
			return nil
		},
	}
	c.Flags().BoolVar(&asJSON, "json", false, "print the state as JSON")
	return c
}

// Names lists the labs on this machine.
func Names() []string {
	entries, _ := os.ReadDir(baseDir)
	var names []string
	for _, e := range entries {
		if e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names
}
