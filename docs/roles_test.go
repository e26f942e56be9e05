package docs

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"colod/internal/test/generated"
	"colod/internal/test/must"
)

var update = flag.Bool("update", false, "write the variables into the README of each role")

// TestVariablesOfRoles: the README of each Ansible role lists the variables of the role's argument
// specification, with the defaults that the role has.
func TestVariablesOfRoles(t *testing.T) {
	for page := range readFiles(t, "../deploy/ansible/roles/*/README.md") {
		generated.CheckPart(t, page, "variables", formatVariables(t, filepath.Dir(page)), *update)
	}
}

// formatVariables returns the table of a role's variables, in the order of its specification.
func formatVariables(t *testing.T, role string) string {
	t.Helper()
	read := func(file string, into any) {
		text, err := os.ReadFile(filepath.Join(role, file))
		must.OK(t, err)
		must.OK(t, yaml.Unmarshal(text, into))
	}
	var specification struct {
		Specs struct {
			Main struct{ Options yaml.MapSlice }
		} `yaml:"argument_specs"`
	}
	var defaults map[string]any
	read("meta/argument_specs.yml", &specification)
	read("defaults/main.yml", &defaults)

	var table strings.Builder
	table.WriteString("| variable | default | meaning |\n|---|---|---|\n")
	for _, item := range specification.Specs.Main.Options {
		name, option := item.Key.(string), item.Value.(map[string]any)
		cell := "required"
		if value, hasDefault := defaults[name]; hasDefault {
			cell = formatDefault(t, value)
		}
		delete(defaults, name)
		fmt.Fprintf(&table, "| `%s` | %s | %s |\n", name, cell, option["description"])
	}
	for name := range defaults {
		t.Errorf("%s has a default for %s, which its argument specification lacks", role, name)
	}
	return table.String()
}

// formatDefault returns a default as YAML. For a template it returns a dash, because the variable's
// description says what the template does.
func formatDefault(t *testing.T, value any) string {
	t.Helper()
	if text, isText := value.(string); isText {
		if strings.Contains(text, "{{") {
			return "-"
		}
		return fmt.Sprintf("`%q`", text)
	}
	text, err := yaml.MarshalWithOptions(value, yaml.Flow(true))
	must.OK(t, err)
	return "`" + strings.TrimSpace(string(text)) + "`"
}
