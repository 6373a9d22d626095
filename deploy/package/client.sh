#!/bin/sh
# Packs the program in dist/OS-ARCH into an archive in dist/. `make dist` calls it.
#
#   deploy/package/client.sh VERSION OS-ARCH
set -eu

cd "$(dirname "$0")/../.."
name=dist/xebec_${1#v}_$(echo "$2" | tr - _)
case $2 in
windows-*) zip --quiet --junk-paths "$name.zip" "dist/$2/xebec.exe" LICENSE ;;
linux-*) tar -czf "${name}_client.tar.gz" --owner=0 --group=0 --mode=u=rwX,go=rX LICENSE -C "dist/$2" xebec ;;
*) tar -czf "$name.tar.gz" --owner=0 --group=0 --mode=u=rwX,go=rX LICENSE -C "dist/$2" xebec ;;
esac
