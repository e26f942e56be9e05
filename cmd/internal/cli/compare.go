package cli

import (
	"bytes"
	"cmp"
	"encoding/json/jsontext"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"colod/cmd/internal/capture"
	"colod/compare/report"
	"colod/coordinator/config"
	"colod/internal/util/usertext"
)

func (c *cli) compareCommand() *cobra.Command {
	var tolerances, primary, secondary string
	cmd := &cobra.Command{
		Use:   "compare PRIMARY.pcap SECONDARY.pcap",
		Short: "Compare two tcpdump captures: what would diverge?",
		Long: `Compare reads captures of two machines that run the same service, and shows where their responses differ.
Each difference would cost a protected VM a checkpoint. Nothing has to be installed on the machines.

Capture each machine while the same requests are sent to it, and begin before the clients connect. The machines
can have different addresses. Only TCP is compared, and time plays no part. Connections whose clients sent
different bytes, such as TLS and SSH, are compared up to the first difference between the clients.
For HTTP, send the same Host header to both machines. A capture may hold up to 1 GiB of TCP payload.

The exit status is 1 if something differs, or if no response could be compared.`,
		Example: `  tcpdump -i eth0 -s 0 -w web1.pcap tcp port 80     # on one machine, and the same on the other
  colod compare web1.pcap web2.pcap
  colod compare web1.pcap web2.pcap --tolerances try.yaml`,
		Args: rangeArgs(2, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			var opt capture.Options
			for _, x := range []struct {
				flag, text string
				to         *netip.Addr
			}{{"--primary", primary, &opt.Primary}, {"--secondary", secondary, &opt.Secondary}} {
				if x.text == "" {
					continue
				}
				a, err := netip.ParseAddr(strings.TrimSpace(x.text))
				if err != nil {
					return usageError(fmt.Errorf("%s: %q is not an IP address", x.flag, x.text))
				}
				*x.to = a.Unmap()
			}
			if tolerances != "" {
				data, err := os.ReadFile(tolerances)
				if err != nil {
					return usageError(fmt.Errorf("read tolerances: %w", err))
				}
				if opt.Tolerances, err = config.ParseTolerances(tolerances, data); err != nil {
					return err
				}
			}
			compare := func(found func(*report.Report)) (*capture.Result, error) {
				bar := newProgress(c.err)
				defer bar.end()
				return capture.Compare(cmd.Context(), args[0], args[1], opt, func(p capture.Progress) { bar.show(p.What, p.Share, p.Size) }, found)
			}
			show := c.compareAsText
			if c.json {
				show = c.compareAsJSON
			}
			res, err := show(compare)
			if err != nil {
				return fmt.Errorf("compare: %w", err)
			}
			if res.Divergences > 0 || res.Bytes == 0 {
				return &silentError{exitFailed}
			}
			return nil
		},
	}
	cmd.Flags().StringVar(&primary, "primary", "", "address of the machine in the first capture (default: the one with most connections)")
	cmd.Flags().StringVar(&secondary, "secondary", "", "address of the machine in the second capture")
	cmd.Flags().StringVar(&tolerances, "tolerances", "", "file of tolerances to apply, as in the configuration")
	return cmd
}

// maxListed bounds the tables of divergences and tolerances; --json has all divergences.
const maxListed = 50

// captureComparison compares two captures, and gives each report to found.
type captureComparison func(found func(*report.Report)) (*capture.Result, error)

// compareAsJSON prints one object. The reports come first, because each is printed when it is
// found, and is not kept.
func (c *cli) compareAsJSON(compare captureComparison) (*capture.Result, error) {
	const opening = "{\n  \"reports\": ["
	var text bytes.Buffer
	before := opening
	res, err := compare(func(r *report.Report) {
		text.Reset()
		_ = writeJSON(&text, r, jsontext.WithIndent("  "), jsontext.WithIndentPrefix("    "), jsontext.EscapeForHTML(false)) // it was read from JSON
		fmt.Fprintf(c.out, "%s\n    %s", before, bytes.TrimSpace(text.Bytes()))
		before = ","
	})
	if err != nil {
		return nil, err
	}
	text.Reset()
	if err := writeJSON(&text, res, jsontext.WithIndent("  "), jsontext.EscapeForHTML(false)); err != nil {
		return nil, err
	}
	if before != opening {
		before = "\n  "
	}
	fmt.Fprintf(c.out, "%s],%s", before, bytes.TrimPrefix(text.Bytes(), []byte("{")))
	return res, nil
}

// compareAsText adds up all reports, and keeps only those for the table.
func (c *cli) compareAsText(compare captureComparison) (res *capture.Result, err error) {
	var listed []*report.Report
	summary := report.Summarize(func(yield func(*report.Report) bool) {
		res, err = compare(func(r *report.Report) {
			if len(listed) < maxListed {
				listed = append(listed, new(*r)) // Summarize changes the report
			}
			yield(r) // Summarize takes all
		})
	}, time.Time{}, time.Time{})
	if err != nil {
		return nil, err
	}
	return res, c.showCompared(res, listed, summary)
}

func (c *cli) showCompared(r *capture.Result, listed []*report.Report, summary *report.Summary) error {
	fmt.Fprintf(c.out, "%s and %s: %s compared, %d of them equal, %s of responses\n", r.Primary, r.Secondary, countOf(r.Connections, "connection"), r.Equal, usertext.FormatSize(r.Bytes))
	asked := "%s: the clients sent different bytes; compared up to there"
	if len(r.Requests) == 2 {
		asked = "%s: the clients sent different bytes (" + strings.ReplaceAll(fmt.Sprintf("%q and %q", r.Requests[0], r.Requests[1]), "%", "%%") + "); compared up to there"
	}
	for _, x := range []struct {
		n    int
		what string
	}{
		{r.Asked, asked},
		{r.Unfinished, "%s: the capture or the client ended before the connection did; compared up to there"},
		{r.Without, "%s: no counterpart in the other capture"},
		{r.Incomplete, "%s: incomplete in the capture (begin the capture before the clients, and use tcpdump -s 0)"},
		{r.Others, "%s: of other addresses (--primary and --secondary choose the ones to compare)"},
	} {
		if x.n > 0 {
			fmt.Fprintf(c.out, "  "+x.what+"\n", countOf(x.n, "connection"))
		}
	}
	if r.NotTCP > 0 {
		fmt.Fprintf(c.out, "  %s: not TCP\n", countOf(r.NotTCP, "packet"))
	}
	if r.Tolerated > 0 {
		fmt.Fprintf(c.out, "  %s tolerated\n", countOf(int(r.Tolerated), "difference"))
	}
	switch {
	case r.Divergences > 0:
	case r.Bytes == 0:
		fmt.Fprintln(c.out, "no response could be compared, so this says nothing about a protected VM")
		if r.Requests != nil {
			fmt.Fprintln(c.out, "send both machines the same requests; for HTTP with the same name: curl --header 'Host: web' http://ADDRESS/")
		} else if r.Asked > 0 {
			fmt.Fprintln(c.out, "clients of TLS and SSH send random bytes: expect checkpoints for their new connections")
		}
		return nil
	case r.Asked+r.Unfinished+r.Without+r.Incomplete+r.Others > 0:
		fmt.Fprintln(c.out, "nothing differs in what was compared")
		return nil
	default:
		fmt.Fprintln(c.out, "no response differs: a protected VM would need no checkpoint for this traffic")
		return nil
	}
	fmt.Fprintf(c.out, "%s would each cost a checkpoint", countOf(r.Divergences, "difference"))
	sep := ": "
	for _, kind := range slices.SortedFunc(maps.Keys(r.ByCause), func(a, b string) int {
		return cmp.Or(r.ByCause[b]-r.ByCause[a], strings.Compare(a, b))
	}) {
		fmt.Fprintf(c.out, "%s%d %s", sep, r.ByCause[kind], report.NameKind(kind))
		sep = ", "
	}
	fmt.Fprint(c.out, "\n\n")
	if err := report.WriteDifferences(c.out, listed, r.Packets); err != nil {
		return err
	}
	if n := r.Divergences - len(listed); n > 0 {
		fmt.Fprintf(c.out, "%d more: --json shows them\n", n)
	}
	fmt.Fprintln(c.out)
	if s := summary.Suggestions; len(s) > 0 {
		fmt.Fprintln(c.out, "tolerances:")
		for _, x := range s[:min(len(s), maxListed)] {
			fmt.Fprintf(c.out, "  # %s\n", x.DescribeSaving())
			if x.Warning != "" {
				fmt.Fprintf(c.out, "  # %s\n", x.Warning)
			}
			fmt.Fprintf(c.out, "  %s\n", x.Rule)
		}
		if n := len(s) - maxListed; n > 0 {
			fmt.Fprintf(c.out, "  # %d more would save less\n", n)
		}
	}
	report.WriteUnproposed(c.out, summary)
	return nil
}

// countOf is a number with its noun.
func countOf(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
