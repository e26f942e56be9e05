package transcript

import (
	"fmt"
	"os"
	"strings"
)

// Code is a block of code in a document. One whose language is sh is a recipe: commands without
// their output, which a test finds by Name.
type Code struct {
	Line     int    // of the document, where it begins
	Language string // empty for an indented block
	Name     string // the second word of the fence
	Text     string
}

// FindCode returns all blocks of a document, fenced or indented.
func FindCode(markdown string) []Code {
	var blocks []Code
	fenced, afterBlank, n := false, true, 0
	for line := range strings.Lines(markdown) {
		n++
		info, isFence := strings.CutPrefix(strings.TrimSpace(line), "```")
		switch {
		case isFence && !fenced:
			language, name, _ := strings.Cut(info, " ")
			blocks, fenced = append(blocks, Code{Line: n, Language: language, Name: name}), true
		case isFence:
			fenced = false
		case fenced:
			blocks[len(blocks)-1].Text += line
		case afterBlank && strings.HasPrefix(line, "    "):
			blocks = append(blocks, Code{Line: n, Text: line})
		}
		afterBlank = strings.TrimSpace(line) == ""
	}
	return blocks
}

// ReadRecipe returns the commands of a page's recipe.
func ReadRecipe(page, name string) (string, error) {
	text, err := os.ReadFile(page)
	if err != nil {
		return "", err
	}
	for _, code := range FindCode(string(text)) {
		if code.Language == "sh" && code.Name == name {
			return code.Text, nil
		}
	}
	return "", fmt.Errorf("%s has no recipe %s", page, name)
}
