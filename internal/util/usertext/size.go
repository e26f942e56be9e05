package usertext

import (
	"fmt"
	"math/big"
	"strings"

	"colod/internal/util/lazyre"
)

// The errors of the parsers for values have the form "what; cure".

var (
	sizeForm = lazyre.New(`^([0-9.,]*[0-9])[\s\p{Zs}]*([A-Za-z]*)$`)
	sizeUnit = lazyre.New(`^(?:([kmgt])i?(?:b|bytes?)?|b|bytes?)$`)
	// thousands matches a number that is a thousand times as large in another country.
	thousands = lazyre.New(`^[1-9][0-9]{0,2}[.,][0-9]{3}$`)
	decimal   = lazyre.New(`^[0-9]*\.?[0-9]+$`)
)

// ParseSize reads a number of bytes such as 8G, 8 GiB, 8gb or 1.5G. All units are binary, as in
// QEMU. A fraction is rounded up to the next smaller unit, so the result is a whole number of KiB.
func ParseSize(text string) (uint64, error) {
	s := strings.TrimSpace(text)
	bad := fmt.Errorf("%q is not a size; write a number with its unit, for example 256M or 4G", text)
	if strings.HasPrefix(s, "+") && sizeForm().MatchString(strings.TrimSpace(s[1:])) {
		return 0, fmt.Errorf("%q is relative, and there is no present size to add it to; write the whole size", text)
	}
	m := sizeForm().FindStringSubmatch(s)
	if m == nil {
		return 0, bad
	}
	number, unit := m[1], m[2]
	u := sizeUnit().FindStringSubmatch(strings.ToLower(unit))
	switch {
	case s == "0":
		return 0, nil
	case unit == "" && decimal().MatchString(number):
		return 0, fmt.Errorf("%q is not a size without its unit; write %[2]sM or %[2]sG", text, number)
	case u == nil:
		return 0, bad
	case len(unit) == 2 && unit[1] == 'b' && unit[0] <= 'Z':
		return 0, fmt.Errorf("%q can mean bytes or bits; write %s%cB for bytes, or an eighth of the number for bits", text, number, unit[0])
	case thousands().MatchString(number) || strings.Contains(number, ","):
		return 0, refuseSeparator(text, number, unit, bad)
	case !decimal().MatchString(number) || len(number) > 64:
		return 0, bad
	}
	power := 0
	if u[1] != "" {
		power = 1 + strings.Index("kmgt", u[1])
	}
	bytes, _ := new(big.Rat).SetString("0" + number + strings.Repeat(".0", 1-strings.Count(number, "."))) // decimal has matched
	bytes.Mul(bytes, big.NewRat(1<<(10*power), 1))
	step := big.NewInt(1 << (10 * min(max(power-1, 1), 2)))
	steps, rest := new(big.Int).QuoRem(bytes.Num(), new(big.Int).Mul(bytes.Denom(), step), new(big.Int))
	if rest.Sign() != 0 {
		if power < 2 {
			return 0, fmt.Errorf("%q is not a whole number of KiB; write for example 256M or 4G", text)
		}
		steps.Add(steps, big.NewInt(1))
	}
	if steps.Mul(steps, step); !steps.IsUint64() || steps.Uint64() > 1<<63 {
		return 0, bad
	}
	return steps.Uint64(), nil
}

var separated = lazyre.New(`^([0-9]+)[.,]([0-9]+)$`)

// refuseSeparator names both readings of a number with one comma or point, and else returns bad.
func refuseSeparator(text, number, unit string, bad error) error {
	m := separated().FindStringSubmatch(number)
	if m == nil {
		return bad
	}
	fraction := strings.TrimSuffix(m[1]+"."+strings.TrimRight(m[2], "0"), ".")
	if thousands().MatchString(fraction) {
		fraction += "0"
	}
	return fmt.Errorf("%q has two readings; write %s%s for the fraction, or %s%s%[3]s for the whole number", text, fraction, unit, m[1], m[2])
}

// ParseRate reads bytes per second: a size, with or without "/s".
func ParseRate(text string) (uint64, error) {
	return ParseSize(strings.TrimSuffix(strings.TrimSpace(text), "/s"))
}
