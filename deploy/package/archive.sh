# shellcheck shell=sh
# The scripts that pack a release source this, so that their archives depend only on the commit and
# the tools, and not on the time, the user or the directory.

top=$(cd "$(dirname "$0")/../.." && pwd)
if [ -z "${SOURCE_DATE_EPOCH:-}" ] && ! SOURCE_DATE_EPOCH=$(git -C "$top" log -1 --format=%ct); then
	echo "the files of a release get the time of its commit: without git, set SOURCE_DATE_EPOCH" >&2
	exit 1
fi
export SOURCE_DATE_EPOCH LC_ALL=C TZ=UTC
umask 022
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT

# archive takes the arguments of `tar --create`.
archive() {
	tar --create --format=gnu --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$SOURCE_DATE_EPOCH" "$@"
}

# collect VERSION PROGRAM [RUNTIME] puts a program, its licences and its SBOM into $stage.
collect() {
	install -m 755 "$2" "$stage"
	install -m 644 "$top/LICENSE" "$stage"
	"${GO:-go}" run -C "$top/deploy/package" ./sbom -version "v${1#v}" -out "$stage" \
		-dashboard "$top/addons/dashboard/internal/assets/bundle/licenses.txt" ${3:+-libraries "$3/.libraries"} "$2" ${3:+"$3"/*}
	touch -d "@$SOURCE_DATE_EPOCH" "$stage"/*
}

# collect_bundled VERSION ARCH does so for the result of `make bundled-ARCH`.
collect_bundled() {
	runtime=$top/dist/$2/runtime
	[ "$2" != "$("${GO:-go}" env GOHOSTARCH)" ] || runtime=$top/dist/runtime
	collect "$1" "$top/dist/$2/xebec" "$runtime"
}
