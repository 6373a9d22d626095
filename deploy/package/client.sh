#!/bin/sh
# Packs the program in dist/OS-ARCH into an archive in dist/. `make dist` calls it.
#
#   deploy/package/client.sh VERSION OS-ARCH
set -eu
. "$(dirname "$0")/archive.sh"

name=$top/dist/xebec_${1#v}_$(echo "$2" | tr - _)
collect "$1" "$top/dist/$2/xebec$(GOOS=${2%-*} "${GO:-go}" env GOEXE)"
cd "$stage"
case $2 in
windows-*) rm -f "$name.zip" && zip --quiet -X "$name.zip" -- * ;;
linux-*) archive -zf "${name}_client.tar.gz" -- * ;;
*) archive -zf "$name.tar.gz" -- * ;;
esac
