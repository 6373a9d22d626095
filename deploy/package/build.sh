#!/bin/sh
# Packs dist/ARCH/xebec into a .deb, an .rpm and a tar archive in dist/, and puts its SBOM beside
# them. `make dist` calls it.
#
#   deploy/package/build.sh VERSION ARCH [FORMAT...]
set -eu
. "$(dirname "$0")/archive.sh"

export VERSION="${1#v}" ARCH="$2" STAGE="$stage"
shift 2
[ $# -gt 0 ] || set -- deb rpm tar.gz cdx.json

collect_bundled "$VERSION" "$ARCH"
cd "$top/deploy/package"
for format; do
	file=$top/dist/xebec_${VERSION}_linux_$ARCH.$format
	case $format in
	tar.gz) (cd "$stage" && archive -zf "$file" -- *) ;;
	cdx.json) cp "$stage/sbom.cdx.json" "$file" ;;
	*) "${GO:-go}" tool nfpm package --config nfpm.yaml --packager "$format" --target "$file" >/dev/null ;;
	esac
done
