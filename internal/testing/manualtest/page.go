// Package manualtest lets tests read the repository's Markdown pages, run their commands and keep
// their generated parts fresh. All paths are relative to the root of the repository.
package manualtest

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/yuin/goldmark"
	"github.com/yuin/goldmark/ast"
	"github.com/yuin/goldmark/extension"
	"github.com/yuin/goldmark/text"
)

// Page is what tests need of a Markdown file.
type Page struct {
	Path    string
	Anchors []string // of its headings, as GitHub names them
	Links   []string // the destinations of links and images
	Spans   []string // inline code
	Blocks  []Block
}

// Block is a fenced code block.
type Block struct{ Language, Text string }

// Root returns the root directory of the repository.
func Root(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	for ; err == nil && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if _, err := os.Stat(filepath.Join(dir, "go.mod")); err == nil {
			return dir
		}
	}
	t.Fatalf("the test runs outside the repository (%v)", err)
	return ""
}

// Files returns the repository's files, except those that are built or fetched.
func Files(t testing.TB) (paths []string) {
	t.Helper()
	err := fs.WalkDir(os.DirFS(Root(t)), ".", func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "bin", "dist", "node_modules"}, d.Name()):
			return fs.SkipDir
		case d.Type().IsRegular():
			paths = append(paths, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return paths
}

// ReadFile returns the content of a file.
func ReadFile(t testing.TB, path string) string {
	t.Helper()
	content, err := os.ReadFile(filepath.Join(Root(t), path))
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

// Pages returns all pages, without their generated parts.
func Pages(t testing.TB) (pages []Page) {
	t.Helper()
	for _, path := range Files(t) {
		if strings.HasSuffix(path, ".md") {
			content := ReadFile(t, path)
			page := Parse(path, generatedPart(`[^>]*`).ReplaceAllString(content, ""))
			page.Anchors = Parse(path, content).Anchors
			pages = append(pages, page)
		}
	}
	return pages
}

var notInAnchor = regexp.MustCompile(`[^\pL\pN_ -]`)

// Parse returns the page with the given content.
func Parse(path, content string) Page {
	page, source := Page{Path: path}, []byte(content)
	var visit func(ast.Node)
	visit = func(node ast.Node) {
		switch n := node.(type) {
		case *ast.Heading:
			title := notInAnchor.ReplaceAllString(strings.ToLower(plainText(n, source)), "")
			page.Anchors = append(page.Anchors, strings.ReplaceAll(title, " ", "-"))
		case *ast.Link:
			page.Links = append(page.Links, string(n.Destination))
		case *ast.Image:
			page.Links = append(page.Links, string(n.Destination))
		case *ast.CodeSpan:
			page.Spans = append(page.Spans, strings.ReplaceAll(plainText(n, source), "\n", " "))
		case *ast.FencedCodeBlock:
			page.Blocks = append(page.Blocks, Block{string(n.Language(source)), string(n.Lines().Value(source))})
		}
		for child := node.FirstChild(); child != nil; child = child.NextSibling() {
			visit(child)
		}
	}
	visit(goldmark.New(goldmark.WithExtensions(extension.Table)).Parser().Parse(text.NewReader(source)))
	return page
}

func plainText(node ast.Node, source []byte) (s string) {
	if leaf, ok := node.(*ast.Text); ok {
		return string(leaf.Value(source))
	}
	for child := node.FirstChild(); child != nil; child = child.NextSibling() {
		s += plainText(child, source)
	}
	return s
}

// Calls returns the arguments of each call of a program in the page's code, split at white space.
func (p Page) Calls(program string) (calls [][]string) {
	call := regexp.MustCompile(`(?m)(?:^|\$ |\$\(|\| |sudo )(?:bin/|\./)?` + program + ` ([^\n#|&;>)]*)`)
	code := slices.Clone(p.Spans)
	for _, b := range p.Blocks {
		code = append(code, strings.ReplaceAll(b.Text, "\\\n", ""))
	}
	for _, match := range call.FindAllStringSubmatch(strings.Join(code, "\n"), -1) {
		arguments, _, _ := strings.Cut(match[1], "    ") // A description may follow in a column.
		calls = append(calls, strings.Fields(arguments))
	}
	return calls
}
