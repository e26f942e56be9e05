package report

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// WriteAll writes the report of results: file as Markdown, and its plots into the directory plots
// beside it. Plots of an earlier report are removed. It refuses results of several revisions or
// machines.
func WriteAll(file string, results []*Result) error {
	const sub = "plots"
	dir := filepath.Join(filepath.Dir(file), sub)
	if err := checkAlike(results); err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	old, err := filepath.Glob(filepath.Join(dir, "*.svg"))
	if err != nil {
		return err
	}
	for _, f := range old {
		if err := os.Remove(f); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	shown := hideBase(results)
	opening, err := plotHeadlines(shown)
	if err != nil {
		return fmt.Errorf("plot the headline figures: %w", err)
	}
	for _, p := range opening {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, p.Name), p.SVG, 0o644); err != nil {
			return err
		}
	}
	return os.WriteFile(file, []byte(markdown(shown, sub, opening)+formatBaseCheck(results)), 0o644)
}
