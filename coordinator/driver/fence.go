package driver

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/audit"
	"colod/coordinator/config"
	"colod/internal/util/bounded"
)

// fenceOutput bounds what is kept of what the fencing command says.
const fenceOutput = 1 << 10

// fence runs the pair's fencing command for a lost node, which may take long. The result is "" or why it did not work.
func fence(ctx context.Context, cfg *config.Pair, node string, log zerolog.Logger, trail *audit.Log) (failed string) {
	f := cfg.Fencing
	ctx, cancel := context.WithTimeout(ctx, f.Timeout.D())
	defer cancel()
	began := time.Now()
	args := make([]string, len(f.Command))
	for i, arg := range f.Command {
		args[i] = strings.NewReplacer("{node}", node, "{pair}", cfg.Name).Replace(arg)
	}
	program := args[:1] // the arguments may hold a password, and neither log nor records of it are to
	log.Warn().Str("node", node).Strs("command", program).Msg("the lost host is being fenced")
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.WaitDelay = time.Second // whoever keeps its output open does not keep us
	// A program on a mount that hangs cannot be killed.
	late, giveUp := context.WithTimeout(context.Background(), f.Timeout.D()+2*cmd.WaitDelay)
	defer giveUp()
	out, err := bounded.Await(late, cmd.CombinedOutput)
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("no end within %s: %w", f.Timeout, err)
	}
	level, outcome := zerolog.InfoLevel, "done"
	if err != nil {
		level, outcome = zerolog.ErrorLevel, "failed"
		failed = fmt.Sprintf("%s: %v", args[0], err)
		said := audit.Hide(string(out), args, node, cfg.Name)
		if text := strings.TrimSpace(said[max(0, len(said)-fenceOutput):]); text != "" {
			failed += "; its output: " + text
		}
	}
	log.WithLevel(level).Str("node", node).Dur("took_ms", time.Since(began)).Str("error", failed).Msg("fencing " + outcome)
	trail.Write(api.AuditEntry{
		Pair: cfg.Name, What: "fence", Who: api.AuditWho{Name: "colod"}, Args: map[string]any{"node": node, "command": program},
		Outcome: outcome, Error: failed, TookMS: time.Since(began).Milliseconds(),
	})
	return failed
}
