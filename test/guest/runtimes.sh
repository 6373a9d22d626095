#!/bin/bash
# Puts crun, runsc and gVisor's shim into the directory $1, for TestRuntimes. The guest is Debian 12,
# whose crun is too old, so they come from Debian 13. Neither has the shim. With a second argument
# "crun", it leaves the shim out.
#
# Needs root, mmdebstrap and Go.
set -euo pipefail

[ ! -e "$1/${2:-containerd-shim-runsc-v1}" ] || exit 0
root=$(mktemp -d)
trap 'rm -r "$root"' EXIT
mmdebstrap --quiet --variant=extract --include=crun,runsc trixie "$root"
mkdir -p "$1/lib"
cp -P "$root"/usr/lib/x86_64-linux-gnu/*.so* "$root/usr/bin/crun" "$1/lib"
cp "$root/usr/bin/runsc" "$1"
cat >"$1/crun" <<'END'
#!/bin/sh
lib=${0%/*}/lib
exec "$lib/ld-linux-x86-64.so.2" --library-path "$lib" "$lib/crun" "$@"
END
chmod +x "$1/crun"
[ "${2:-}" != crun ] || exit 0
CGO_ENABLED=0 GOBIN=$root "${GO:-go}" install gvisor.dev/gvisor/shim@v0.0.0-20250503011706-39ed1f5ac29c
mv "$root/shim" "$1/containerd-shim-runsc-v1"
