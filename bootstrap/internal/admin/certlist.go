package admin

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"text/tabwriter"
	"time"

	"k8s.io/apimachinery/pkg/util/duration"

	"github.com/xebec-io/xebec/bootstrap/internal/certs"
)

// ListCertificates writes a table of the certificates in a state directory, that of a host or of
// `xebec up`. It reads only files, so it works while the cluster is down.
func ListCertificates(dir string, w io.Writer) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	folders := []string{"pki"}
	for _, e := range entries {
		if e.IsDir() {
			folders = append(folders, filepath.Join(e.Name(), "pki"))
		}
	}
	table := tabwriter.NewWriter(w, 0, 8, 3, ' ', 0)
	fmt.Fprintln(table, "FILE\tSUBJECT\tEXPIRES\tRENEWAL")
	var failed error
	found := false
	for _, folder := range folders {
		list, err := certs.List(filepath.Join(dir, folder))
		failed = errors.Join(failed, err)
		for _, c := range list {
			found = true
			fmt.Fprintf(table, "%s.crt\t%s\t%s\t%s\n", filepath.Join(folder, c.Name), c.Subject, formatDeadline(c.Expires), formatDeadline(c.RenewAt))
		}
	}
	switch {
	case found:
		return errors.Join(table.Flush(), failed)
	case failed != nil:
		return failed
	}
	return fmt.Errorf("no certificates in %s: run this on a host of the cluster, or name its state directory with --dir", dir)
}

// formatDeadline shows a time with its distance from now. The zero time is "never".
func formatDeadline(t time.Time) string {
	date := t.UTC().Format(time.RFC3339)
	switch left := time.Until(t); {
	case t.IsZero():
		return "never"
	case left < 0:
		return fmt.Sprintf("%s (%s ago)", date, duration.HumanDuration(-left))
	default:
		return fmt.Sprintf("%s (in %s)", date, duration.HumanDuration(left))
	}
}
