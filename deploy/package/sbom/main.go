// Command sbom lists the third-party code in a release, and collects its licences:
//
//	sbom -version VERSION -dashboard LICENSES [-libraries FILE] -out DIR PROGRAM...
//
// It writes sbom.cdx.json (CycloneDX) and THIRD_PARTY_LICENSES. The Go modules are read from the
// programs themselves, so both files cover what was linked. The same input gives the same bytes.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
)

func main() {
	version := flag.String("version", "", "version of the release")
	dashboard := flag.String("dashboard", "", "licenses.txt of the dashboard's bundle")
	libraries := flag.String("libraries", "", "list of the C libraries in programs built with cgo, from deploy/runtime/build.sh")
	out := flag.String("out", "", "directory for the results")
	flag.Parse()
	if *version == "" || *dashboard == "" || *out == "" || flag.NArg() == 0 {
		flag.Usage()
		os.Exit(2)
	}
	if err := run(*version, sources{programs: flag.Args(), dashboard: *dashboard, libraries: *libraries}, *out); err != nil {
		fmt.Fprintln(os.Stderr, "sbom:", err)
		os.Exit(1)
	}
}

func run(version string, from sources, out string) error {
	contents, err := from.read()
	if err != nil {
		return err
	}
	bom, err := contents.cycloneDX(version)
	if err != nil {
		return err
	}
	return errors.Join(
		os.WriteFile(filepath.Join(out, "sbom.cdx.json"), bom, 0o644),
		os.WriteFile(filepath.Join(out, "THIRD_PARTY_LICENSES"), contents.notices(), 0o644))
}
