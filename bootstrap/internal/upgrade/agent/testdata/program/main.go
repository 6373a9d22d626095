// Command program stands in for xebec: it describes itself, or waits as a service does.
package main

import (
	"io"
	"os"
)

func main() {
	if os.Args[1] == "serve" {
		_, _ = io.Copy(io.Discard, os.Stdin)
		return
	}
	os.Stdout.WriteString(`{"version": "v0.1.0", "minFormat": 1, "maxFormat": 1}`)
}
