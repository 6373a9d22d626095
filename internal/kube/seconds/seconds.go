// Package seconds converts the API's 64-bit counts of seconds without overflow.
package seconds

import "time"

// limit is 250 years. A time.Duration holds 292.
const limit = 250 * 365 * 24 * 60 * 60

// Duration returns n seconds, or 250 years if n is more. Users write 9999999999 to mean never, and
// the plain product would be negative.
func Duration(n int64) time.Duration { return time.Duration(min(max(n, -limit), limit)) * time.Second }
