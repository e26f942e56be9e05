package report

import (
	"image/color"
	"slices"
	"strings"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/font"
	"gonum.org/v1/plot/text"
	"gonum.org/v1/plot/vg"
	"gonum.org/v1/plot/vg/draw"
)

// This file draws the benchmarks' main figures as bar charts in SVG. headline.go chooses those of
// the report. A system is what was measured, such as colod or QEMU's own COLO.

// Sizes in the plot of the headline figures, in points.
const (
	panelsPerRow = 3
	panelWidth   = 222
	panelHeight  = 102
	panelGap     = 12
	margin       = 14
	lineHeight   = 12
	labelWidth   = 78 // of the systems' names, left of the bars
	valueWidth   = 70 // of the figure that follows the longest bar
	barHeight    = 9
	titleSize    = 10
	titleLines   = 2 // at most
)

// widestFont is how much wider than the plot's own font the reader's can be, such as DejaVu Sans.
const widestFont = 1.16

const headlineLegend = "Bars start at zero, and each panel has its own scale. " +
	"A bar is the median, and its line spans the lowest to the highest round."

var (
	faintText = color.Gray{100}
	// barColours are in the order of a panel's bars, and also differ for readers who see no red or
	// green (P. Okabe, K. Ito). An unprotected VM's bar is grey.
	barColours = []color.Color{color.RGBA{0, 114, 178, 255}, color.RGBA{213, 94, 0, 255}, color.RGBA{230, 159, 0, 255}}
	greyBar    = color.Gray{160}
)

// Panel shows one figure of up to four systems.
type Panel struct {
	Title string
	Bars  []Bar
}

// Bar is one system's figure. Missing are the words that stand in its place if there is none.
type Bar struct {
	Label   string
	Figure  Figure
	Missing string
}

// plotHeadlines draws a panel for each headline that colod has run. It returns one plot, or none if
// there is no panel.
func plotHeadlines(results []*Result) ([]Plot, error) {
	var panels []Panel
	for _, h := range headlines {
		panel := Panel{Title: h.label}
		for _, s := range headlineSystems {
			f, missing := h.findFigure(results, s.name)
			panel.Bars = append(panel.Bars, Bar{s.label, f, missing})
		}
		if panel.Bars[0].Missing != notMeasured {
			panels = append(panels, panel)
		}
	}
	if len(panels) == 0 {
		return nil, nil
	}
	svg, err := PlotPanels(panels, headlineNote)
	return []Plot{{"headline.svg", "The headline figures of colod, QEMU's own COLO and an unprotected VM", svg}}, err
}

// PlotPanels returns an SVG of some panels, with a note below them. The background is white, so
// that the plot is legible on a dark page too.
func PlotPanels(panels []Panel, note string) ([]byte, error) {
	const width = panelsPerRow*(panelWidth+panelGap) - panelGap
	style := makeTextStyle(9, faintText)
	notes := slices.Concat(wrapText(style, headlineLegend, width), wrapText(style, note, width))
	rows := (len(panels) + panelsPerRow - 1) / panelsPerRow
	height := vg.Length(2*margin + rows*panelHeight + len(notes)*lineHeight)
	return renderCanvas(width+2*margin, height, func(c draw.Canvas) {
		c.SetColor(color.White)
		c.Fill(c.Rectangle.Path())
		for i, p := range panels {
			x, y := margin+i%panelsPerRow*(panelWidth+panelGap), margin+i/panelsPerRow*panelHeight
			p.draw(c, vg.Point{X: vg.Length(x), Y: height - vg.Length(y)})
		}
		for i, line := range notes {
			c.FillText(style, vg.Point{X: margin, Y: vg.Length(margin + (len(notes)-i-1)*lineHeight)}, line)
		}
	})
}

// draw draws the title and a bar for each system, from the panel's top left corner.
func (p Panel) draw(c draw.Canvas, corner vg.Point) {
	var highest float64
	var better string
	for _, b := range p.Bars {
		if f := b.Figure; b.Missing == "" {
			highest, better = max(highest, f.Max), f.Better+" is better"
		}
	}
	title, plain, faint := makeTextStyle(titleSize, color.Black), makeTextStyle(9, color.Black), makeTextStyle(9, faintText)
	c.StrokeLine2(draw.LineStyle{Color: color.Gray{210}, Width: 0.75}, corner.X, corner.Y, corner.X+panelWidth, corner.Y)
	at := vg.Point{X: corner.X, Y: corner.Y - 0.8*lineHeight}
	for _, line := range wrapText(title, strings.ToUpper(p.Title[:1])+p.Title[1:], panelWidth) {
		c.FillText(title, at, line)
		at.Y -= lineHeight
	}
	c.FillText(faint, at, better)

	zero, top := corner.X+labelWidth, corner.Y-(titleLines+1.5)*lineHeight
	locate := func(v float64) vg.Length {
		if highest == 0 {
			return zero
		}
		return zero + vg.Length(v/highest)*(panelWidth-labelWidth-valueWidth)
	}
	thin := draw.LineStyle{Color: color.Black, Width: 0.6}
	for i, b := range p.Bars {
		y := top - (vg.Length(i)+0.5)*lineHeight
		textY := y + 1 // centres the digits, which have no descenders
		f := b.Figure
		if b.Missing != "" {
			c.FillText(faint, vg.Point{X: corner.X, Y: textY}, b.Label)
			c.FillText(faint, vg.Point{X: zero + 4, Y: textY}, b.Missing)
			continue
		}
		c.FillText(plain, vg.Point{X: corner.X, Y: textY}, b.Label)
		bar := vg.Rectangle{Min: vg.Point{X: zero, Y: y - barHeight/2.0}, Max: vg.Point{X: locate(f.Median), Y: y + barHeight/2.0}}
		if strings.HasPrefix(b.Label, unprotectedSystem) {
			c.SetColor(greyBar)
		} else {
			c.SetColor(barColours[i%len(barColours)])
		}
		c.Fill(bar.Path())
		c.StrokeLine2(thin, locate(f.Min), y, locate(f.Max), y)
		c.FillText(plain, vg.Point{X: locate(f.Max) + 4, Y: textY}, FormatMedian(f))
	}
	c.StrokeLine2(draw.LineStyle{Color: faintText, Width: 0.4}, zero, top, zero, top-vg.Length(len(p.Bars))*lineHeight)
}

func makeTextStyle(size vg.Length, colour color.Color) text.Style {
	return text.Style{Color: colour, Font: font.From(plot.DefaultFont, size), YAlign: text.YCenter, Handler: plot.DefaultTextHandler}
}

// wrapText breaks a text into lines that fit a width, also in a wider font.
func wrapText(style text.Style, s string, width vg.Length) (lines []string) {
	for word := range strings.FieldsSeq(s) {
		if last := len(lines) - 1; last >= 0 && widestFont*style.Width(lines[last]+" "+word) <= width {
			lines[last] += " " + word
		} else {
			lines = append(lines, word)
		}
	}
	return lines
}
