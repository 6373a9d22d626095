# The .deb and .rpm packages. build.sh sets the variables. The packages own the program and
# nothing else: `xebec init` and `xebec join` write the units, the configuration and the data, so
# upgrading or removing a package never touches a cluster.
name: xebec
arch: ${ARCH}
platform: linux
version: ${VERSION}
section: admin
priority: optional
maintainer: The Xebec authors
homepage: https://github.com/xebec-io/xebec
license: Apache-2.0
description: |-
  Kubernetes-compatible cluster in one program
  Xebec contains a replicated store, the control plane, the node agent and a
  container runtime. Run "xebec init" on the first host of a cluster.
# The storage class local-fixed formats its volumes with the host's programs.
recommends: [e2fsprogs]
contents:
  - {src: "${STAGE}/xebec", dst: /usr/bin/xebec, expand: true}
  - {src: "${STAGE}/LICENSE", dst: /usr/share/doc/xebec/copyright, expand: true}
  - {src: "${STAGE}/THIRD_PARTY_LICENSES", dst: /usr/share/doc/xebec/THIRD_PARTY_LICENSES, expand: true}
  - {src: "${STAGE}/sbom.cdx.json", dst: /usr/share/doc/xebec/sbom.cdx.json, expand: true}
rpm:
  buildhost: localhost # The default is the name of the machine.
scripts:
  postinstall: postinstall.sh
  postremove: postremove.sh
