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
  - src: ${PROGRAM}
    dst: /usr/bin/xebec
    expand: true
    file_info:
      mode: 0755
  - src: ../../LICENSE
    dst: /usr/share/doc/xebec/copyright
    file_info:
      mode: 0644
scripts:
  postinstall: postinstall.sh
  postremove: postremove.sh
