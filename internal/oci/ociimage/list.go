package ociimage

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"

	"github.com/distribution/reference"
	oci "github.com/opencontainers/image-spec/specs-go/v1"
)

const parallelRequests = 32

// isOwn reports whether a name is that of one of Xebec's images, of any release.
func isOwn(name string) bool {
	return strings.HasPrefix(name, "xebec.io/xebec:") || strings.HasPrefix(name, "xebec.io/pause:")
}

// List prints a table of the nodes' images. A node that fails is left out, and named in the error.
func List(ctx context.Context, nodes []Node, records map[string]Record, out io.Writer) error {
	var mu sync.Mutex // guards holders
	holders := map[Stored][]string{}
	failed := onAll("listing", nodes, parallelRequests, func(n Node) error {
		list, err := n.Images(ctx)
		if err != nil {
			return fmt.Errorf("%s: %w", n.Name, err)
		}
		mu.Lock()
		defer mu.Unlock()
		for _, image := range list {
			if _, err := reference.Parse(image.Name); err != nil || image.Digest.Validate() != nil {
				return fmt.Errorf("%s: the node reports the invalid image %.200q", n.Name, image.Name)
			}
			holders[image] = append(holders[image], n.Name)
		}
		return nil
	})

	table := tabwriter.NewWriter(out, 0, 0, 3, ' ', 0)
	fmt.Fprintln(table, "IMAGE\tDIGEST\tSIZE\tORIGIN\tNODES")
	listed := map[string]bool{}
	for _, image := range slices.SortedFunc(maps.Keys(holders), func(a, b Stored) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Digest, b.Digest))
	}) {
		names := slices.Compact(slices.Sorted(slices.Values(holders[image])))
		where := strings.Join(names, ",")
		if len(names) == len(nodes) {
			where = "all"
		}
		fmt.Fprintf(table, "%s\t%.12s\t%.1f MiB\t%s\t%s\n", image.Name, image.Digest.Encoded(), float64(image.Size)/(1<<20), origin(image, records[image.Name]), where)
		listed[image.Name] = true
	}
	for _, name := range slices.Sorted(maps.Keys(records)) {
		if !listed[name] {
			fmt.Fprintf(table, "%s\t-\t-\timported\tnone\n", name)
		}
	}
	return errors.Join(table.Flush(), failed)
}

func origin(image Stored, record Record) string {
	switch {
	case !image.Pinned:
		return "pulled"
	case isOwn(image.Name):
		return "xebec"
	case slices.ContainsFunc(record.Targets, func(t oci.Descriptor) bool { return t.Digest == image.Digest }):
		return "imported"
	}
	return "local"
}
