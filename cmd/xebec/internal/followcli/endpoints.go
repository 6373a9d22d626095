package followcli

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/xebec-io/xebec/internal/input"
)

var endpointForm = regexp.MustCompile(`^(unixs?:.+|(https?://)?([\w.-]+|\[[\w:.%]+\]):\d+)$`)

// Endpoints splits the arguments of `xebec store follow` into the source's endpoints and the flags.
// It is strict, because an address that leads nowhere looks like a lost source.
func Endpoints(args []string) (endpoints, flags []string, _ error) {
	for ; len(args) > 0 && !strings.HasPrefix(args[0], "-"); args = args[1:] {
		for text := range strings.FieldsSeq(strings.ReplaceAll(args[0], ",", " ")) {
			endpoint := strings.TrimSuffix(input.URL(text), "/v3")
			if strings.Contains(endpoint, "@") {
				return nil, nil, errors.New("an endpoint must not have credentials: give them with --source-user")
			}
			if !endpointForm.MatchString(endpoint) {
				return nil, nil, fmt.Errorf("%q is not a client URL: write it like https://10.0.0.1:2379", text)
			}
			endpoints = append(endpoints, endpoint)
		}
	}
	if len(endpoints) == 0 {
		return nil, nil, errors.New("name the source's client URLs before the flags, as in `xebec store follow URL,URL`")
	}
	return endpoints, args, nil
}
