package report

import (
	"math"
	"slices"
)

// Line is the least-squares line y = a + b x through the points, and its r² (1 = the points lie on
// it); ok is false with fewer than two different x.
func Line(x, y []float64) (a, b, r2 float64, ok bool) {
	n := float64(len(x))
	var sx, sy, sxx, sxy, syy float64
	for i := range x {
		sx, sy, sxx, sxy, syy = sx+x[i], sy+y[i], sxx+x[i]*x[i], sxy+x[i]*y[i], syy+y[i]*y[i]
	}
	vx, vy, cov := n*sxx-sx*sx, n*syy-sy*sy, n*sxy-sx*sy
	if n < 2 || vx <= 1e-9 {
		return 0, 0, 0, false
	}
	b, r2 = cov/vx, 1
	if vy > 1e-12 {
		r2 = cov * cov / (vx * vy)
	}
	return (sy - b*sx) / n, b, r2, true
}

// PointOf is the point of the rounds' values at x.
func PointOf(x float64, rounds []float64) Point {
	if len(rounds) == 0 {
		return Point{X: x}
	}
	return Point{X: x, Y: Median(rounds), Min: slices.Min(rounds), Max: slices.Max(rounds)}
}

// Distribution is the share of the values (%) that are not above x, as a series of steps.
func Distribution(name string, values []float64) Series {
	s := Series{Name: name}
	v := slices.Sorted(slices.Values(values))
	for i, x := range v {
		for _, k := range []int{i, i + 1} {
			y := 100 * float64(k) / float64(len(v))
			s.Points = append(s.Points, Point{X: x, Y: y, Min: y, Max: y})
		}
	}
	return s
}

// Percentile is the value that p % of the values are not above: the nearest rank, 0 for no values.
func Percentile(values []float64, p float64) float64 {
	if len(values) == 0 {
		return 0
	}
	v := slices.Sorted(slices.Values(values))
	return v[max(0, min(len(v)-1, int(math.Ceil(p/100*float64(len(v))))-1))]
}
