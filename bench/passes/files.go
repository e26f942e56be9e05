package passes

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"colod/bench/report"
)

// This file stores a run of the headline benchmark. A run consists of passes, each of which
// measures every figure once for every system (passes.go).

// The files of a run.
const (
	resultsFile = "passes.json"
	tableFile   = "table.md"
	plotFile    = "plot.svg"
)

// Read returns the run that is stored in dir, or nil if there is none.
func Read(dir string) (*Run, error) {
	file := filepath.Join(dir, resultsFile)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	r := &Run{}
	if err := json.Unmarshal(text, r); err != nil {
		return nil, fmt.Errorf("read the run before: %w (delete %s to begin without it)", err, file)
	}
	return r, nil
}

// Write stores the results, the table and the plot in dir. earlier is as for FormatTable.
func (r *Run) Write(dir string, earlier *Run) error {
	if err := report.WriteJSON(filepath.Join(dir, resultsFile), r); err != nil {
		return err
	}
	svg, err := r.Plot()
	if err != nil {
		return err
	}
	page := "# Headline figures of colod\n\n" + r.FormatTable(earlier) + "\n![The same figures as bars](" + plotFile + ")\n"
	return errors.Join(os.WriteFile(filepath.Join(dir, plotFile), svg, 0o644), os.WriteFile(filepath.Join(dir, tableFile), []byte(page), 0o644))
}
