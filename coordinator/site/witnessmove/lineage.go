package witnessmove

import (
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
)

// This file tells from the identities of two witnesses whether one, the heir, has inherited the
// ownership records of the other. A witness and its heirs form a lineage. Generations can be
// compared only within one lineage. An identity counts the replacements, so that a host never
// returns to a witness that was replaced.
//
// An identity's token is its part before the first hyphen.
//
// STORED FORMAT: the token of an heir is the first 16 characters of its predecessor's token, 16
// random ones, "r", and the number of replacements so far.

const partLength = 16

func cutToken(id string) string {
	token, _, _ := strings.Cut(id, "-")
	return token
}

// findFamily returns the beginning of the token, which all witnesses of a lineage have in common. A
// short token is filled up with zeros.
func findFamily(id string) string {
	return (cutToken(id) + strings.Repeat("0", partLength))[:partLength]
}

// IsSameLineage reports whether two identities are of one lineage.
func IsSameLineage(a, b string) bool { return a != "" && b != "" && findFamily(a) == findFamily(b) }

// RankInLineage returns how many predecessors the witness with this identity has.
func RankInLineage(id string) int {
	token := cutToken(id)
	if len(token) <= 2*partLength || token[2*partLength] != 'r' {
		return 0
	}
	rank, _ := strconv.Atoi(token[2*partLength+1:])
	return rank
}

// MakeHeir returns a new token for the witness that follows the one with identity id. With "" it
// begins a lineage.
func MakeHeir(id string) string {
	if id == "" {
		id = rand.Text()
	}
	return fmt.Sprintf("%s%sr%d", findFamily(id), rand.Text()[:partLength], RankInLineage(id)+1)
}
