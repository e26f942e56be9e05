package compare

// Reconfigure gives an engine Hold, HoldMax and Tolerances of cfg. Call it between BeginCheckpoint
// and EndCheckpoint: it drops open questions about tolerances, and the checkpoint covers their
// frames.
func Reconfigure(e *Engine, cfg Config) {
	e.SetBudget(cfg.Hold)
	e.cfg.HoldMax, e.holdMax = cfg.HoldMax, int64(cfg.HoldMax)
	e.SetTolerances(cfg.Tolerances)
}
