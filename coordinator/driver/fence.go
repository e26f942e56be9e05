package driver

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/audit"
	"colod/coordinator/config"
	"colod/coordinator/internal/fencing"
	"colod/internal/util/bounded"
)

// fenceOutput bounds what is kept of what the fencing command says.
const fenceOutput = 1 << 10

// fencingGate is a Network that decides for all VMs whether a host may be fenced.
type fencingGate interface {
	PassFencing(host string, command []string, run func() error) error
}

// fence runs the pair's fencing command for a lost node, which may take long. The result is "" or why it did not work.
func (d *Driver) fence(node string) (failed string) {
	cfg, began := d.Config(), time.Now()
	args := make([]string, len(cfg.Fencing.Command))
	for i, arg := range cfg.Fencing.Command {
		args[i] = strings.NewReplacer("{node}", node, "{pair}", cfg.Name).Replace(arg)
	}
	program := args[:1] // the arguments may hold a password, and neither log nor records of it are to
	run := func() error {
		d.log.Warn().Str("node", node).Strs("command", program).Msg("the lost host is being fenced")
		return runFencing(d.ctx, cfg, node, args)
	}
	var err error
	if gate, is := d.network.(fencingGate); is {
		err = gate.PassFencing(node, args, run)
	} else {
		err = run()
	}
	if errors.Is(err, fencing.ErrSpared) {
		d.log.Warn().Str("node", node).Msg("the lost host is not fenced: " + err.Error())
		return ""
	}
	level, outcome := zerolog.InfoLevel, "done"
	if err != nil {
		level, outcome, failed = zerolog.ErrorLevel, "failed", fmt.Sprintf("%s: %v", args[0], err)
	}
	d.log.WithLevel(level).Str("node", node).Dur("took_ms", time.Since(began)).Str("error", failed).Msg("fencing " + outcome)
	d.audit.Write(api.AuditEntry{
		Pair: cfg.Name, What: "fence", Who: api.AuditWho{Name: "colod"}, Args: map[string]any{"node": node, "command": program},
		Outcome: outcome, Error: failed, TookMS: time.Since(began).Milliseconds(),
	})
	return failed
}

func runFencing(ctx context.Context, cfg *config.Pair, node string, args []string) error {
	limit := cfg.Fencing.Timeout
	ctx, cancel := context.WithTimeout(ctx, limit.D())
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = time.Second // whoever keeps its output open does not keep us
	// A program on a mount that hangs cannot be killed.
	late, giveUp := context.WithTimeout(context.Background(), limit.D()+2*cmd.WaitDelay)
	defer giveUp()
	out, err := bounded.Await(late, cmd.CombinedOutput)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("no end within %s: %w", limit, err)
	}
	said := audit.Hide(string(out), args, node, cfg.Name)
	if text := strings.TrimSpace(said[max(0, len(said)-fenceOutput):]); err != nil && text != "" {
		return fmt.Errorf("%w; its output: %s", err, text)
	}
	return err
}
