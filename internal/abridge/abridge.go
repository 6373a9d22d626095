// Package abridge shortens lists for messages.
package abridge

import (
	"fmt"
	"strings"
)

// Names joins the first ten names, and says how many more there are.
func Names(names []string) string {
	const shown = 10
	if len(names) > shown {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:shown], ", "), len(names)-shown)
	}
	return strings.Join(names, ", ")
}
