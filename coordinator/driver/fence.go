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
	"colod/coordinator/config"
	"colod/coordinator/health/audit"
	"colod/coordinator/peer/fencing"
	"colod/internal/util/bounded"
)

// This file carries out pair.Fence. Fencing makes sure that a lost host is off, by a command that
// the administrator has configured. The daemon decides whether that host may be switched off
// (Network.PassFencing in hosts.go).

// fenceOutput is how many bytes from the end of the fencing command's output are kept.
const fenceOutput = 1 << 10

// fence runs the VM's fencing command, which makes sure that a lost host is off. That may take
// long. It returns why the command has failed, or "".
func (d *Driver) fence(host string) (failed string) {
	cfg, began := d.Config(), time.Now()
	args := make([]string, len(cfg.Fencing.Command))
	for i, arg := range cfg.Fencing.Command {
		args[i] = strings.NewReplacer("{node}", host, "{pair}", cfg.Name).Replace(arg)
	}
	// Only the program's name is logged and audited, because the arguments may hold a password.
	program := args[:1]
	run := func() error {
		d.log.Warn().Str("node", host).Strs("command", program).Msg("the lost host is being fenced")
		return runFencing(d.ctx, cfg, host, args)
	}
	err := d.network.PassFencing(host, args, run)
	// The daemon has decided to leave the host on. That is no failure of the command.
	if errors.Is(err, fencing.ErrSpared) {
		d.log.Warn().Str("node", host).Msg("the lost host is not fenced: " + err.Error())
		return ""
	}
	level, outcome := zerolog.InfoLevel, "done"
	if err != nil {
		level, outcome, failed = zerolog.ErrorLevel, "failed", fmt.Sprintf("%s: %v", args[0], err)
	}
	d.log.WithLevel(level).Str("node", host).Dur("took_ms", time.Since(began)).Str("error", failed).Msg("fencing " + outcome)
	d.audit.Write(api.AuditEntry{
		Pair: cfg.Name, What: "fence", Who: api.AuditWho{Name: "colod"}, Args: map[string]any{"node": host, "command": program},
		Outcome: outcome, Error: failed, TookMS: time.Since(began).Milliseconds(),
	})
	return failed
}

func runFencing(ctx context.Context, cfg *config.Pair, host string, args []string) error {
	limit := cfg.Fencing.Timeout
	ctx, cancel := context.WithTimeout(ctx, limit.D())
	defer cancel()
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = time.Second // a child that keeps the output open must not block colod
	// A program on a mount that hangs cannot be killed.
	waitCtx, giveUp := context.WithTimeout(context.Background(), limit.D()+2*cmd.WaitDelay)
	defer giveUp()
	out, err := bounded.Await(waitCtx, cmd.CombinedOutput)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("no end within %s: %w", limit, err)
	}
	// The output may repeat a password from the arguments.
	output := audit.Hide(string(out), args, host, cfg.Name)
	if text := strings.TrimSpace(output[max(0, len(output)-fenceOutput):]); err != nil && text != "" {
		return fmt.Errorf("%w; its output: %s", err, text)
	}
	return err
}
