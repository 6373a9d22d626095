//go:build bundle

package bundle

import _ "embed"

// archive is written by internal/oci/bundle/pack. As a string it stays in the mapped file and is never
// copied to the heap.
//
//go:embed runtime-arm64.tar.zst
var archive string
