package kindred

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestREADMEShowsCodeThatCompiles checks that each Go snippet in the README appears in a program under examples.
func TestREADMEShowsCodeThatCompiles(t *testing.T) {
	readme, err := os.ReadFile("README.md")
	if err != nil {
		t.Fatal(err)
	}
	paths, err := filepath.Glob("examples/*/*.go")
	if err != nil {
		t.Fatal(err)
	}
	var programs strings.Builder
	for _, path := range paths {
		program, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		programs.Write(program)
	}
	snippets := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllSubmatch(readme, -1)
	if len(snippets) < 5 {
		t.Errorf("found only %d snippets", len(snippets))
	}
	for _, snippet := range snippets {
		if strings.Contains(string(snippet[1]), "otel.") {
			continue // The module doesn't depend on OpenTelemetry.
		}
		if !strings.Contains(programs.String(), string(snippet[1])) {
			t.Errorf("no program under examples contains this snippet:\n%s", snippet[1])
		}
	}
}
