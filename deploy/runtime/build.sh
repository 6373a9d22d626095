#!/bin/sh
# Builds the container runtime that Xebec ships into a folder (default: dist/runtime):
# containerd, its runc shim, runc and four CNI plugins from the modules pinned in go.mod, and pause.
#
#   deploy/runtime/build.sh [FOLDER]
#
# Nothing is built when FOLDER was made from the same inputs. The binaries are static, so that a node
# needs a Linux kernel and nothing else. At build time runc needs a C compiler and libseccomp; where
# libseccomp is not installed, Debian's package is unpacked beside the result and the system stays as it is.
# With GOARCH set to another architecture it cross-compiles, using $CC or Debian's cross compiler.
set -eu

here=$(cd "$(dirname "$0")" && pwd)
out=${1:-$here/../../dist/runtime}
mkdir -p "$out"
out=$(cd "$out" && pwd)
cd "$here"

inputs=$( (cat go.mod go.sum build.sh pause/main.go; go env GOVERSION GOARCH) | sha256sum | cut -d' ' -f1)
if [ "$(cat "$out/.inputs" 2>/dev/null)" = "$inputs" ]; then
	exit 0
fi

# One build at a time: others wait for this one and then find it done.
exec 9>"$out/.lock"
if ! flock -n 9; then
	echo "runtime: waiting for another build in $out" >&2
	flock 9
	[ "$(cat "$out/.inputs" 2>/dev/null)" != "$inputs" ] || exit 0
fi

arch=$(go env GOARCH)
native() { [ "$arch" = "$(go env GOHOSTARCH)" ]; }

# compiler selects the C compiler for runc, and fails before anything is built if it is missing.
compiler() {
	if native; then
		CC=$(go env CC) package=gcc
	else
		case $arch in
		amd64) CC=${CC:-x86_64-linux-gnu-gcc} package="gcc-x86-64-linux-gnu libc6-dev-amd64-cross" ;;
		arm64) CC=${CC:-aarch64-linux-gnu-gcc} package="gcc-aarch64-linux-gnu libc6-dev-arm64-cross" ;;
		*) echo "runtime: cannot cross-compile for $arch: choose amd64 or arm64" >&2; exit 1 ;;
		esac
	fi
	if ! command -v "${CC%% *}" >/dev/null; then
		echo "runtime: runc for $arch needs the C compiler $CC (on Debian: apt-get install $package)" >&2
		exit 1
	fi
	export CC
}

# seccomp makes libseccomp usable by cgo: from the system, or from the Debian package.
seccomp() {
	if native && pkg-config --exists libseccomp 2>/dev/null; then
		return
	fi
	lib=$out/.libseccomp
	if [ -z "$(find "$lib/root" -name libseccomp.a 2>/dev/null)" ]; then
		if ! command -v apt-get >/dev/null || ! command -v dpkg >/dev/null; then
			echo "runtime: runc needs libseccomp to build: install libseccomp-dev (libseccomp-static, libseccomp-devel) and pkg-config" >&2
			exit 1
		fi
		echo "runtime: fetching Debian's libseccomp-dev" >&2
		rm -rf "$lib"
		mkdir -p "$lib/lists/partial" "$lib/cache/archives/partial" "$lib/root"
		apt="apt-get -qq -o Dir::State::Lists=$lib/lists -o Dir::Cache=$lib/cache -o Debug::NoLocking=1 -o APT::Sandbox::User= -o Acquire::Retries=5"
		apt="$apt -o APT::Architecture=$arch -o APT::Architectures=$arch"
		$apt update
		(cd "$lib" && $apt download libseccomp-dev)
		dpkg -x "$lib"/libseccomp-dev_*.deb "$lib/root"
		rm -rf "$lib/lists" "$lib/cache"
	fi
	# The paths go to cgo by variables, which Go's build cache looks at. What pkg-config answers it does not know: a library that was
	# compiled for another folder would be taken from the cache, and not found when that folder is gone.
	export CGO_CFLAGS="-O2 -g -I$lib/root/usr/include"
	CGO_LDFLAGS="-O2 -g -L$(dirname "$(find "$lib/root" -name libseccomp.a)")"
	export CGO_LDFLAGS
	cat >"$lib/pkg-config" <<-EOF
	#!/bin/sh
	case "\$*" in *--libs*) echo "-lseccomp" ;; esac
	EOF
	chmod +x "$lib/pkg-config"
	export PKG_CONFIG="$lib/pkg-config"
}

echo "runtime: building containerd, runc and the CNI plugins for $arch (some minutes, once)" >&2
compiler
seccomp
rm -f "$out/.inputs"

version() { go list -m -f '{{.Version}}' "$1"; }
flags="-trimpath -buildvcs=false"
containerd=github.com/containerd/containerd/v2
plugins=github.com/containernetworking/plugins

# shellcheck disable=SC2086 # flags is a list
CGO_ENABLED=0 ../go-build.sh containerd $flags -o "$out/" -tags "no_btrfs no_devmapper no_zfs no_tracing" \
	-ldflags "-s -w -X $containerd/version.Version=$(version $containerd)" \
	$containerd/cmd/containerd $containerd/cmd/containerd-shim-runc-v2
# shellcheck disable=SC2086
CGO_ENABLED=0 ../go-build.sh "CNI plugins" $flags -o "$out/" \
	-ldflags "-s -w -X $plugins/pkg/utils/buildversion.BuildVersion=$(version $plugins)" \
	$plugins/plugins/main/bridge $plugins/plugins/main/loopback $plugins/plugins/ipam/host-local $plugins/plugins/meta/portmap
# shellcheck disable=SC2086
CGO_ENABLED=0 go build $flags -o "$out/" -ldflags "-s -w" ./pause
# A build ID would depend on the path of an unpacked libseccomp.
# shellcheck disable=SC2086
CGO_ENABLED=1 ../go-build.sh runc $flags -o "$out/" -tags "seccomp netgo osusergo" \
	-ldflags "-s -w -buildid= -linkmode external -extldflags '-static -Wl,--build-id=none'" \
	github.com/opencontainers/runc

# The versions of runc's C libraries, for the SBOM.
# shellcheck disable=SC2046,SC2086
$CC ${CGO_CFLAGS:-} $("${PKG_CONFIG:-pkg-config}" --cflags libseccomp) -E -P - <<EOF | awk '$1 == "library" { print $2, $3 "." $4 (NF > 4 ? "." $5 : "") }' >"$out/.libraries"
#include <seccomp.h>
#ifdef __GLIBC__
library glibc __GLIBC__ __GLIBC_MINOR__
#endif
library libseccomp SCMP_VER_MAJOR SCMP_VER_MINOR SCMP_VER_MICRO
EOF

echo "$inputs" >"$out/.inputs"
du -ch "$out"/[a-z]* | sed 's/^/runtime: /' >&2
