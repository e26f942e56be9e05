package api

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"time"

	"colod/compare/report"
)

// Reports calls fn with each of the VM's divergence reports that f admits, oldest first.
func (c *Client) Reports(ctx context.Context, vm string, f report.Filter, fn func(*report.Report) error) error {
	return c.readReports(ctx, vm, "/reports?", f, fn)
}

// PrimaryReports is like Reports, but reads the reports of the primary's host.
func (c *Client) PrimaryReports(ctx context.Context, vm string, f report.Filter, fn func(*report.Report) error) error {
	return c.readReports(ctx, vm, "/reports/primary?", f, fn)
}

func (c *Client) readReports(ctx context.Context, vm, route string, f report.Filter, fn func(*report.Report) error) error {
	return stream(ctx, c, "/v1/pairs/"+url.PathEscape(vm)+route+f.FormatQuery(), report.MaxRecord+1, "reports", func(r report.Report) error { return fn(&r) })
}

// ReportStats returns the counters of a VM's reports and tolerances.
func (c *Client) ReportStats(ctx context.Context, vm string) (*ReportStats, error) {
	st := new(ReportStats)
	return st, c.do(ctx, http.MethodGet, "/v1/pairs/"+url.PathEscape(vm)+"/reports/stats", nil, st)
}

// Record writes a recording of a VM's traffic to w. The recording ends after length, or when ctx
// ends. If the VM has several network cards, card is the MAC address of the card to record.
func (c *Client) Record(ctx context.Context, vm, card string, length time.Duration, w io.Writer) (int64, error) {
	req := map[string]any{"for": length.String()}
	if card != "" {
		req["card"] = card
	}
	resp, err := c.Open(ctx, http.MethodPost, "/v1/pairs/"+url.PathEscape(vm)+"/record", req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	return io.Copy(w, resp.Body)
}
