package cli

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/pair"
	"colod/internal/util/termsafe"
)

// This file has what the commands share that shut a VM down. The grace period is the time that the
// VM's operating system gets to shut down. The command colod shutdown itself is in ops.go.

// quietWait is how long a VM may take to shut down before the command shows that it waits.
const quietWait = 2 * time.Second

const graceUsage = "how long the VM may take to shut down (default: vm.grace)"

const killGraceUsage = "power the VM off if it has not shut down after this time"

const shutdownTimeoutUsage = "how long to wait for the outcome; the default counts from the end of the grace period"

// shutDown asks for a stop or a deletion, and shows the wait. The default of --timeout counts from
// the end of the grace period.
func (c *cli) shutDown(cmd *cobra.Command, args []string, op pair.Op, req api.OpRequest) (*api.PairStatus, error) {
	timeout, _ := cmd.Flags().GetDuration("timeout") // each of these commands has it
	lookup, cancel := context.WithTimeout(cmd.Context(), min(timeout, client.AnswerTimeout))
	defer cancel()
	name, err := c.oneVM(lookup, args)
	if err != nil {
		return nil, err
	}
	var before api.PairStatus
	if st, err := c.fetchStatus(lookup, []string{name}); err == nil { // else the request explains what is wrong
		before = st.Pairs[0]
	} else if c.isContactLost.Load() {
		return nil, fmt.Errorf("%s %s: %w; nothing was done", typed(op), name, api.ErrLostContact)
	}
	grace, err := time.ParseDuration(req.Grace)
	if err != nil { // no flag has set it
		grace = time.Duration(before.GraceMS) * time.Millisecond
	}
	if !cmd.Flags().Changed("timeout") {
		timeout += max(grace, 0)
	}
	if req.Grace == "" {
		grace = 0 // no kill follows
	}
	end := c.showShutdownWait(name, grace)
	st, err := c.runOperation(cmd.Context(), []string{name}, op, req, timeout)
	end()
	if err == nil && before.State != pair.Stopped.String() {
		c.reportKill(name, st.Killed)
	}
	return st, err
}

// showShutdownWait counts the seconds of a shutdown until end is called: in one line of a terminal,
// else with a line every 30 seconds. grace is when the VM is killed, or 0 if it is not.
func (c *cli) showShutdownWait(name string, grace time.Duration) (end func()) {
	done, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		every, format := 30*time.Second, "%s\n"
		if isTerminal(c.err) {
			every, format = time.Second, "\r%s\x1b[K"
			defer fmt.Fprint(c.err, "\r\x1b[K")
		}
		for began, wait := time.Now(), quietWait; ; wait = every {
			select {
			case <-done:
				return
			case <-time.After(wait):
			}
			fmt.Fprintf(c.err, format, formatShutdownWait(name, time.Since(began).Round(time.Second), grace))
		}
	}()
	return func() { close(done); <-ended }
}

func formatShutdownWait(name string, waited, grace time.Duration) string {
	line := fmt.Sprintf("waiting for %s: %s", termsafe.Line(name), waited)
	if waited < grace {
		line += fmt.Sprintf("; it is powered off unless it shuts down within %s", grace)
	}
	return line
}

// reportKill says that a VM did not shut itself down, if why is set.
func (c *cli) reportKill(name, why string) {
	if why == "" {
		return
	}
	name = termsafe.Line(name)
	fmt.Fprintf(c.err, "warning: %s was killed, because %s. Data that it had not saved is lost.\n", name, termsafe.Line(why))
	if why == pair.KilledLate {
		fmt.Fprintf(c.err, "If it needs more time: colod set %s grace=10m\n", name)
	}
}

// shutDownPrimaries shuts down the VMs that run on this host, all at the same time. It fails only
// for a VM that is known to run still, because a daemon that hangs may yet be stopped.
func (c *cli) shutDownPrimaries(ctx context.Context, timeout time.Duration) error {
	listPrimaries := func() []api.PairStatus {
		ctx, cancel := context.WithTimeout(ctx, min(timeout, client.AnswerTimeout))
		defer cancel()
		st, err := c.fetchStatus(ctx, nil)
		if err != nil {
			return nil
		}
		return slices.DeleteFunc(st.Pairs, func(p api.PairStatus) bool { return p.Role != pair.Primary.String() })
	}
	vms, apiClient := listPrimaries(), c.client()
	failures := make([]error, len(vms))
	var wg sync.WaitGroup
	for i, vm := range vms {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout+time.Duration(vm.GraceMS)*time.Millisecond)
			defer cancel()
			_, err := apiClient.Do(ctx, vm.Pair, pair.OpStop, api.OpRequest{})
			if err != nil && slices.ContainsFunc(listPrimaries(), func(p api.PairStatus) bool { return p.Pair == vm.Pair }) {
				failures[i] = err
			}
		})
	}
	wg.Wait()
	return errors.Join(failures...)
}
