#!/bin/sh
# Packs dist/ARCH/xebec into a .deb, an .rpm and a tar archive in dist/. `make dist` calls it.
#
#   deploy/package/build.sh VERSION ARCH [FORMAT...]
set -eu

export VERSION="${1#v}" ARCH="$2"
shift 2
[ $# -gt 0 ] || set -- deb rpm tar.gz

cd "$(dirname "$0")"
top=$(cd ../.. && pwd)
export PROGRAM="$top/dist/$ARCH/xebec"

for format; do
	file=$top/dist/xebec_${VERSION}_linux_$ARCH.$format
	case $format in
	tar.gz) tar -czf "$file" --owner=0 --group=0 --mode=u=rwX,go=rX -C "$top/dist/$ARCH" xebec -C "$top" LICENSE ;;
	*) "${GO:-go}" tool nfpm package --config nfpm.yaml --packager "$format" --target "$file" >/dev/null ;;
	esac
done
