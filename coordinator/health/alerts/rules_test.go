package alerts

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"colod/coordinator/config"
	"colod/internal/test/generated"
	"colod/internal/test/must"
)

var update = flag.Bool("update", false, "write deploy/prometheus/colod.rules.yml and docs/reference/alerts.md")

const rulesFile = "../../../deploy/prometheus/colod.rules.yml"

const rulesHead = `# Alerts on colod. Scrape every node with the job name "colod"; docs/monitoring.md shows how.
# severity critical: clients are without service, or soon may be. warning: protection or comfort suffers. info: it may be harmless.
# Alerts keep your own labels, such as site. Of these, only host, hostname and node may differ between the hosts of one pair.
# For another one, such as rack: sed -i 's/hostname,/hostname, rack,/g' colod.rules.yml
# Generated from coordinator/health/alerts.
groups:
  - name: colod
    rules:
`

func formatWait(d time.Duration) string {
	return strings.NewReplacer("h0m0s", "h", "m0s", "m").Replace(d.String())
}

func formatRules() string {
	var b strings.Builder
	b.WriteString(rulesHead)
	for _, c := range table {
		fmt.Fprintf(&b, "      - alert: %s\n", c.Name)
		for line := range strings.Lines(c.Comment) {
			fmt.Fprintf(&b, "        # %s\n", strings.TrimSpace(line))
		}
		fmt.Fprintf(&b, "        expr: %s\n", strings.ReplaceAll(c.Expr, "\n", "\n          "))
		if c.For > 0 {
			fmt.Fprintf(&b, "        for: %s\n", formatWait(c.For))
		}
		fmt.Fprintf(&b, "        labels: {severity: %s}\n        annotations:\n          summary: %q\n          description: %q\n", c.Severity, c.Summary, c.Description)
	}
	return b.String()
}

// TestRules: the shipped rules are the table. Package metrics runs promtool on them.
func TestRules(t *testing.T) {
	if *update {
		must.OK(t, os.WriteFile(rulesFile, []byte(formatRules()), 0o644))
	}
	shipped, err := os.ReadFile(rulesFile)
	must.OK(t, err)
	if string(shipped) != formatRules() {
		t.Errorf("%s differs from the table; run go test ./coordinator/health/alerts -update", rulesFile)
	}
}

// TestRulesKeepLabels: "by" and "on" drop the labels that tell two sites' VMs of one name apart.
func TestRulesKeepLabels(t *testing.T) {
	for _, c := range table {
		if found := regexp.MustCompile(`\b(by|on) ?\(`).FindString(c.Expr); found != "" {
			t.Errorf("%s has %q: use without and ignoring", c.Name, found)
		}
	}
}

// TestPage: the reference has each alert, with a word in the place of each label and value.
func TestPage(t *testing.T) {
	placeholders := strings.NewReplacer(
		"{{ $labels.pair }}", "VM", "{{ $labels.instance }}", "HOST", "{{ $labels.peer }}", "OTHER",
		"{{ $labels.path }}", "N", "{{ $labels.member }}", "ADDRESS", "{{ $labels.token }}", "NAME", "{{ $labels.rule }}", "NAME",
		"{{ $value }}", "N", "{{ $value | humanize }}", "N", "{{ $value | humanizeDuration }}", "TIME")
	var b strings.Builder
	b.WriteString("| alert | severity | summary |\n|---|---|---|\n")
	for _, c := range table {
		severity := c.Severity
		if c.For > 0 {
			severity += ", after " + formatWait(c.For)
		}
		row := placeholders.Replace(fmt.Sprintf("| `%s` | %s | %s |\n", c.Name, severity, c.Summary))
		if strings.Contains(row, "{{") {
			t.Errorf("a template has no placeholder: %s", row)
		}
		b.WriteString(row)
	}
	generated.CheckPart(t, "../../../docs/reference/alerts.md", "alerts", b.String(), *update)
}

// TestIgnorable: notify.ignore takes exactly the alerts that have messages of their own.
func TestIgnorable(t *testing.T) {
	for _, c := range table {
		cfg, err := config.Parse("/etc/colod/colod.yaml", []byte("notify: {ignore: ["+c.Name+"]}\n"+config.Example()))
		must.OK(t, err)
		if accepted := len(cfg.Warnings) == 0; accepted != (c.Find != nil) {
			t.Errorf("notify.ignore accepts %s: %t; correct ignorableAlerts in package config", c.Name, accepted)
		}
	}
}
