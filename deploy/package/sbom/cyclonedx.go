package main

import (
	"bytes"

	cdx "github.com/CycloneDX/cyclonedx-go"
)

// cycloneDX returns the bill of materials. Its subject is the first program, which depends on its
// libraries and on the other programs. It has no timestamp or serial number.
func (inv inventory) cycloneDX(version string) ([]byte, error) {
	var components []cdx.Component
	var dependencies []cdx.Dependency
	for i, p := range inv {
		components = append(components, cdx.Component{
			BOMRef: p.name, Type: cdx.ComponentTypeApplication, Name: p.name,
			Hashes: &[]cdx.Hash{{Algorithm: cdx.HashAlgoSHA256, Value: p.sha256}},
		})
		var refs []string
		if i == 0 {
			for _, carried := range inv[1:] {
				refs = append(refs, carried.name)
			}
		}
		for _, l := range p.libraries {
			refs = append(refs, l.purl())
		}
		dependencies = append(dependencies, cdx.Dependency{Ref: p.name, Dependencies: &refs})
	}
	for _, l := range inv.libraries() {
		c := cdx.Component{BOMRef: l.purl(), Type: cdx.ComponentTypeLibrary, Name: l.name, Version: l.version, PackageURL: l.purl()}
		if l.spdx != "" {
			c.Licenses = &cdx.Licenses{{Expression: l.spdx}}
		}
		components = append(components, c)
	}
	subject, parts := components[0], components[1:]
	subject.Version, subject.Licenses = version, &cdx.Licenses{{Expression: "Apache-2.0"}}

	bom := cdx.NewBOM()
	bom.Metadata, bom.Components, bom.Dependencies = &cdx.Metadata{Component: &subject}, &parts, &dependencies
	var out bytes.Buffer
	err := cdx.NewBOMEncoder(&out, cdx.BOMFileFormatJSON).SetPretty(true).EncodeVersion(bom, cdx.SpecVersion1_6)
	return out.Bytes(), err
}
