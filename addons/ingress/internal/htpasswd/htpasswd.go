// Package htpasswd verifies passwords against the hashes that Apache's htpasswd writes: bcrypt, its
// own MD5 scheme (the default), and SHA-1.
package htpasswd

import (
	"crypto/md5"
	"crypto/sha1"
	"crypto/subtle"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"golang.org/x/crypto/bcrypt"
)

// maxCost keeps one namespace's hashes from taking the processor of a proxy that all share.
const maxCost = 12

// Parse returns the hash of each user in a file of user:hash lines.
func Parse(file string) (map[string]string, error) {
	users := map[string]string{}
	for line := range strings.Lines(file) {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		user, hash, _ := strings.Cut(line, ":")
		cost, err := bcrypt.Cost([]byte(hash))
		if (err != nil || cost > maxCost) && !strings.HasPrefix(hash, "$apr1$") && !strings.HasPrefix(hash, "{SHA}") {
			return nil, fmt.Errorf("entry %d has no hash of type apr1, SHA or bcrypt with a cost up to %d", len(users)+1, maxCost)
		}
		users[user] = hash
	}
	if len(users) == 0 {
		return nil, errors.New("it has no users")
	}
	return users, nil
}

// Verify reports whether a password has a hash that Parse returned.
func Verify(hash, password string) bool {
	var computed string
	switch rest, isMD5 := strings.CutPrefix(hash, "$apr1$"); {
	case len(password) > 255: // htpasswd's limit
		return false
	case isMD5:
		salt, _, _ := strings.Cut(rest, "$")
		computed = apr1(password, salt)
	case strings.HasPrefix(hash, "{SHA}"):
		sum := sha1.Sum([]byte(password))
		computed = "{SHA}" + base64.StdEncoding.EncodeToString(sum[:])
	default:
		return bcrypt.CompareHashAndPassword([]byte(hash), []byte(password)) == nil
	}
	return subtle.ConstantTimeCompare([]byte(computed), []byte(hash)) == 1
}

// apr1 is FreeBSD's md5crypt with Apache's prefix.
func apr1(password, salt string) string {
	sum := md5.Sum([]byte(password + salt + password))
	input := []byte(password + "$apr1$" + salt)
	for i := range len(password) {
		input = append(input, sum[i%len(sum)])
	}
	for n := len(password); n > 0; n >>= 1 {
		input = append(input, [2]byte{password[0], 0}[n&1])
	}
	sum = md5.Sum(input)
	for round := range 1000 {
		ends := [2]string{string(sum[:]), password}
		input = append(input[:0], ends[round&1]...)
		if round%3 != 0 {
			input = append(input, salt...)
		}
		if round%7 != 0 {
			input = append(input, password...)
		}
		sum = md5.Sum(append(input, ends[1-round&1]...))
	}
	const alphabet = "./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz"
	hash := []byte("$apr1$" + salt + "$")
	for _, group := range [][]int{{0, 6, 12}, {1, 7, 13}, {2, 8, 14}, {3, 9, 15}, {4, 10, 5}, {11}} {
		bits := 0
		for _, i := range group {
			bits = bits<<8 | int(sum[i])
		}
		for range len(group) + 1 {
			hash, bits = append(hash, alphabet[bits&63]), bits>>6
		}
	}
	return string(hash)
}
