package docs

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// unwanted are words that people do not read in pages, help texts and messages, with what to write in their place. Names that
// programs read, such as the role speaker in JSON, are no sentences.
var unwanted = []struct{ word, instead string }{
	{`speak(s|ers?|ing)?|spoke`, "primary, sends"},
	{`lock-step`, "lockstep"},
	{`solo`, "unprotected"},
	{`stands? still|stood still|standstill`, "is paused"},
	{`muted|mute [a-z]+`, "its output is blocked"},
	{`deaf|hears?|heard`, "receives, reaches"},
	{`anew`, "again"},
	{`mend(s|ed)?`, "repair"},
	{`by (itself|themselves)`, "automatically"},
	{`(goes|went) on`, "continues"},
	{`(is|are|was|were) told`, "is reported"},
	{`wish(es)?`, "request"},
	{`hold budget`, "comparison timeout"},
}

// name is one that programs read too, in quotes.
var name = regexp.MustCompile("[\"`][\\w-]+[\"`]")

// sentences checks what people read at one place.
func sentences(t *testing.T, where, text string) {
	t.Helper()
	text = name.ReplaceAllString(text, "")
	for _, u := range unwanted {
		if m := regexp.MustCompile(`(?i)\b(` + u.word + `)\b`).FindString(text); m != "" {
			t.Errorf("%s: %q: write %s: %q", where, m, u.instead, strings.TrimSpace(text))
		}
	}
}

// TestWordsOfPages: user pages speak plain English.
func TestWordsOfPages(t *testing.T) {
	for _, page := range pages(t) {
		if dir := filepath.Dir(page); dir != "." && dir != "reference" && page != "../README.md" || page == "reference/glossary.md" {
			continue // pages for developers, and the one that explains the names in code
		}
		text, err := os.ReadFile(page)
		must.OK(t, err)
		for i, line := range strings.Split(code.ReplaceAllStringFunc(string(text), func(s string) string { return strings.Repeat("\n", strings.Count(s, "\n")) }), "\n") {
			sentences(t, page+":"+strconv.Itoa(i+1), line)
		}
	}
}

// TestWordsOfProgram: so do help texts, messages, the sentences of the configuration, alerts, dashboard and web page.
func TestWordsOfProgram(t *testing.T) {
	err := filepath.WalkDir("..", func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		switch name := strings.TrimPrefix(path, "../"); {
		case e.IsDir():
			switch name {
			case "bench", "tools", "docs", "coordinator/internal/test/sim", "deploy/test":
				return filepath.SkipDir
			}
			if strings.HasPrefix(e.Name(), ".") && e.Name() != ".." || e.Name() == "testdata" {
				return filepath.SkipDir
			}
		case strings.HasPrefix(name, "internal/lab/torture"), name == "internal/lab/schedule.go", strings.HasPrefix(name, "internal/lab/workload/client/"):
			return nil // campaigns of developers
		case strings.HasSuffix(path, ".go") && !strings.HasSuffix(path, "_test.go"):
			return wordsOfGo(t, path)
		case strings.HasSuffix(path, ".rules.yml"), strings.HasSuffix(path, "colod.json"), strings.HasSuffix(path, "index.html"), strings.HasSuffix(path, "app.js"):
			text, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			for i, line := range strings.Split(string(text), "\n") {
				if !spoken.MatchString(line) {
					continue
				}
				for _, s := range quoted.FindAllString(line, -1) {
					if strings.Contains(s, " ") && !strings.Contains(s, "colod_") {
						sentences(t, path+":"+strconv.Itoa(i+1), s)
					}
				}
			}
		}
		return nil
	})
	must.OK(t, err)
}

var (
	// spoken are lines with text for people, quoted the texts in them.
	spoken = regexp.MustCompile(`^\s*(summary|description):|"(title|description|legendFormat)":|name:|ask:|new Chart|\[".*", |<p|<h\d|clean\(`)
	quoted = regexp.MustCompile("\"[^\"]*\"|`[^`]*`|>[^<]*<")
)

// wordsOfGo looks at the sentences in a file's strings, and at those of the tag doc.
func wordsOfGo(t *testing.T, path string) error {
	files := token.NewFileSet()
	f, err := parser.ParseFile(files, path, nil, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	ast.Inspect(f, func(n ast.Node) bool {
		lit, ok := n.(*ast.BasicLit)
		if !ok || lit.Kind != token.STRING {
			return true
		}
		text, err := strconv.Unquote(lit.Value)
		if err != nil || !strings.Contains(strings.TrimSpace(text), " ") {
			return true
		}
		sentences(t, files.Position(lit.Pos()).String(), text)
		return true
	})
	return nil
}
