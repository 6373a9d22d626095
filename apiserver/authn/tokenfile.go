package authn

import (
	"crypto/sha256"
	"encoding/csv"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/xebec-io/xebec/internal/configfile"
)

// Bearer returns the bearer token of a request, or "".
func Bearer(r *http.Request) string {
	scheme, raw, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") {
		return ""
	}
	return strings.TrimSpace(raw)
}

// TokenFile authenticates the static tokens of a CSV file in the format of kube-apiserver's
// --token-auth-file: one line token,user,uid,"group1,group2" per user, with optional groups. Spaces
// around values, empty lines and lines that start with # are ignored. The file is read once.
func TokenFile(path string) (Authenticator, error) {
	text, err := configfile.Read(path)
	if err != nil {
		return nil, err
	}
	users, err := parseTokens(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return func(r *http.Request) (*User, error) {
		raw := Bearer(r)
		if raw == "" {
			return nil, nil
		}
		return users[sha256.Sum256([]byte(raw))], nil // by hash, so that timing reveals no token
	}, nil
}

func parseTokens(text []byte) (map[[sha256.Size]byte]*User, error) {
	if err := configfile.CheckUTF8(text); err != nil {
		return nil, err
	}
	users, lineOf := map[[sha256.Size]byte]*User{}, map[string]int{}
	for i, line := range strings.Split(string(text), "\n") {
		if line = strings.TrimSpace(line); strings.HasPrefix(line, "#") || strings.Trim(line, ", ") == "" {
			continue
		}
		token, user, err := parseTokenLine(line)
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", i+1, err)
		}
		if earlier := lineOf[token]; earlier != 0 {
			return nil, fmt.Errorf("line %d: the token is already in line %d", i+1, earlier)
		}
		users[sha256.Sum256([]byte(token))], lineOf[token] = user, i+1
	}
	return users, nil
}

// parseTokenLine rejects every line that could be misread as another token, user or set of groups.
// Its errors do not quote the line, which holds a secret.
func parseTokenLine(line string) (token string, _ *User, _ error) {
	reader := csv.NewReader(strings.NewReader(line))
	reader.TrimLeadingSpace = true
	columns, err := reader.Read()
	for i := range columns {
		columns[i] = strings.TrimSpace(columns[i])
	}
	first, _, _ := strings.Cut(line, ",")
	switch {
	case strings.Count(first, ";") > 1 || strings.Count(strings.TrimSpace(first), "\t") > 1:
		return "", nil, errors.New("the columns must be separated by commas")
	case err != nil:
		return "", nil, errors.Unwrap(err) // without the reader's line number, which is always 1
	case strings.ContainsAny(line, "\u201c\u201d\u201e") || slices.ContainsFunc(columns, func(c string) bool { return strings.HasPrefix(c, "'") }):
		return "", nil, errors.New(`only straight double quotes (") can enclose a column`)
	case len(columns) < 3:
		return "", nil, fmt.Errorf("expected at least 3 columns (token,user,uid), found %d", len(columns))
	case len(columns) > 4 && strings.Join(columns[4:], "") != "":
		return "", nil, errors.New(`expected at most 4 columns: put the groups in quotes, as in "group1,group2"`)
	case strings.EqualFold(columns[0], "token") && strings.HasSuffix(strings.ToLower(columns[2]), "uid"):
		return "", nil, errors.New(`this is a header, which would make "token" a valid token: put # before it`)
	case columns[0] == "":
		return "", nil, errors.New("the token is empty")
	case columns[1] == "":
		return "", nil, errors.New("the user name is empty")
	}
	user := &User{Name: columns[1], UID: columns[2]}
	for group := range strings.SplitSeq(strings.Join(columns[3:], ","), ",") {
		if group = strings.TrimSpace(group); group != "" {
			user.Groups = append(user.Groups, group)
		}
	}
	user.Groups = append(user.Groups, Authenticated)
	return columns[0], user, nil
}
