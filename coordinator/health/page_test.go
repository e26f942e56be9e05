package health

import (
	"cmp"
	"encoding/json"
	"flag"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/internal/test/generated"
	"colod/internal/test/must"
)

var update = flag.Bool("update", false, "write the tables of codes in docs/reference/verdicts.md")

// describedCode is a constant of package verdict, with what its comment says.
type describedCode struct {
	code    string
	level   verdict.Level
	meaning string
}

// readCodes returns the constants of the block in package verdict whose comment begins with title.
func readCodes(t *testing.T, title string) (codes []describedCode) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), "../api/verdict/verdict.go", nil, parser.ParseComments|parser.SkipObjectResolution)
	must.OK(t, err)
	for _, decl := range file.Decls {
		block, ok := decl.(*ast.GenDecl)
		if !ok || !strings.HasPrefix(block.Doc.Text(), title) {
			continue
		}
		for _, spec := range block.Specs {
			constant := spec.(*ast.ValueSpec)
			level, meaning, ok := strings.Cut(strings.TrimSpace(constant.Comment.Text()), ": ")
			if !ok {
				t.Errorf("the comment of %s needs a level and a meaning", constant.Names[0])
			}
			codes = append(codes, describedCode{strings.Trim(constant.Values[0].(*ast.BasicLit).Value, `"`), verdict.Level(level), meaning})
		}
	}
	if len(codes) == 0 {
		t.Fatalf("package verdict has no block %q", title)
	}
	return codes
}

const (
	titleOfVerdicts = "Codes of a VM's verdict"
	titleOfIssues   = "Codes that only issues have"
)

// TestPage: the reference has the codes of package verdict.
func TestPage(t *testing.T) {
	const page = "../../docs/reference/verdicts.md"
	table := "| shown | code | level | meaning |\n|---|---|---|---|\n"
	for _, c := range readCodes(t, titleOfVerdicts) {
		table += fmt.Sprintf("| %s | `%s` | %s | %s |\n", cmp.Or(words[c.code], c.code), c.code, c.level, c.meaning)
	}
	generated.CheckPart(t, page, "verdicts", table, *update)

	table = "| code | level | meaning |\n|---|---|---|\n"
	for _, c := range readCodes(t, titleOfIssues) {
		table += fmt.Sprintf("| `%s` | %s | %s |\n", c.code, c.level, c.meaning)
	}
	generated.CheckPart(t, page, "issues", table, *update)
}

// TestLevelsOfPage: in the situations that TestVerdicts of package cli simulates, the VM has the
// levels that the reference names. Only an issue raises the level of a verdict.
func TestLevelsOfPage(t *testing.T) {
	levels := map[string]verdict.Level{}
	for _, c := range append(readCodes(t, titleOfVerdicts), readCodes(t, titleOfIssues)...) {
		levels[c.code] = c.level
	}
	data, err := os.ReadFile("testdata/overviews.json")
	must.OK(t, err)
	var situations []struct {
		Name     string
		Overview api.Overview
	}
	must.OK(t, json.Unmarshal(data, &situations))
	if len(situations) == 0 {
		t.Fatal("there is no situation")
	}
	for _, s := range situations {
		v := s.Overview.Guests[0].Status.Verdict
		if level := levels[v.Code]; v.Level != level && (len(v.Issues) == 0 || v.Level.Rank() < level.Rank()) {
			t.Errorf("%s: %s has the level %s, and the reference says %q", s.Name, v.Code, v.Level, level)
		}
		for _, issue := range v.Issues {
			if level := levels[issue.Code]; issue.Level != level && !strings.HasPrefix(issue.Code, "Colod") {
				t.Errorf("%s: the issue %s has the level %s, and the reference says %q", s.Name, issue.Code, issue.Level, level)
			}
		}
	}
}
