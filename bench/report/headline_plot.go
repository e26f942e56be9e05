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
	// barColours are in the order of headlineSystems.
	barColours = []color.Color{colours[0], colours[1], colours[4], color.Gray{160}}
)

// plotHeadlines draws a panel for each headline that colod has run. It returns one plot, or none if
// there is no panel. The background is white, so that the plot is legible on a dark page too.
func plotHeadlines(results []*Result) ([]Plot, error) {
	shown := slices.DeleteFunc(slices.Clone(headlines), func(h headline) bool {
		_, missing := h.findFigure(results, headlineSystems[0].name)
		return missing == notMeasured
	})
	if len(shown) == 0 {
		return nil, nil
	}
	const width = panelsPerRow*(panelWidth+panelGap) - panelGap
	style := makeTextStyle(9, faintText)
	notes := slices.Concat(wrapText(style, headlineLegend, width), wrapText(style, headlineNote, width))
	rows := (len(shown) + panelsPerRow - 1) / panelsPerRow
	height := vg.Length(2*margin + rows*panelHeight + len(notes)*lineHeight)
	svg, err := renderCanvas(width+2*margin, height, func(c draw.Canvas) {
		c.SetColor(color.White)
		c.Fill(c.Rectangle.Path())
		for i, h := range shown {
			x, y := margin+i%panelsPerRow*(panelWidth+panelGap), margin+i/panelsPerRow*panelHeight
			h.drawPanel(c, vg.Point{X: vg.Length(x), Y: height - vg.Length(y)}, results)
		}
		for i, line := range notes {
			c.FillText(style, vg.Point{X: margin, Y: vg.Length(margin + (len(notes)-i-1)*lineHeight)}, line)
		}
	})
	return []Plot{{"headline.svg", "The headline figures of colod, QEMU's own COLO and an unprotected VM", svg}}, err
}

// drawPanel draws the title and a bar for each system, from the panel's top left corner.
func (h headline) drawPanel(c draw.Canvas, corner vg.Point, results []*Result) {
	var highest float64
	var better string
	for _, s := range headlineSystems {
		if f, missing := h.findFigure(results, s.name); missing == "" {
			highest, better = max(highest, f.Max), f.Better+" is better"
		}
	}
	title, plain, faint := makeTextStyle(titleSize, color.Black), makeTextStyle(9, color.Black), makeTextStyle(9, faintText)
	c.StrokeLine2(draw.LineStyle{Color: color.Gray{210}, Width: 0.75}, corner.X, corner.Y, corner.X+panelWidth, corner.Y)
	at := vg.Point{X: corner.X, Y: corner.Y - 0.8*lineHeight}
	for _, line := range wrapText(title, strings.ToUpper(h.label[:1])+h.label[1:], panelWidth) {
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
	for i, s := range headlineSystems {
		y := top - (vg.Length(i)+0.5)*lineHeight
		textY := y + 1 // centres the digits, which have no descenders
		f, missing := h.findFigure(results, s.name)
		if missing != "" {
			c.FillText(faint, vg.Point{X: corner.X, Y: textY}, s.label)
			c.FillText(faint, vg.Point{X: zero + 4, Y: textY}, missing)
			continue
		}
		c.FillText(plain, vg.Point{X: corner.X, Y: textY}, s.label)
		bar := vg.Rectangle{Min: vg.Point{X: zero, Y: y - barHeight/2.0}, Max: vg.Point{X: locate(f.Median), Y: y + barHeight/2.0}}
		c.SetColor(barColours[i])
		c.Fill(bar.Path())
		c.StrokeLine2(thin, locate(f.Min), y, locate(f.Max), y)
		c.FillText(plain, vg.Point{X: locate(f.Max) + 4, Y: textY}, formatHeadline(f))
	}
	c.StrokeLine2(draw.LineStyle{Color: faintText, Width: 0.4}, zero, top, zero, top-vg.Length(len(headlineSystems))*lineHeight)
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
