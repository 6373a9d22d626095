#!/usr/bin/env bash
# Installs the missing ones of the Debian packages that tests need. Needs root.
#
#   test/install.sh ci       for `make test` without skips, the browser tests and `make check`
#   test/install.sh qualify  for all suites
set -euo pipefail

# Each entry is a program or a pattern of paths, and the packages that provide it.
needs=(
	"ip iproute2" "nft nftables" "iptables iptables" "pgrep procps" "strace strace" "mkfs.ext4 e2fsprogs"
	"/usr/sbin/sshd openssh-server" "ssh openssh-client" "sudo sudo" "curl curl"
	"/usr/lib/postgresql/*/bin/pgbench postgresql"
	"/usr/include/seccomp.h libseccomp-dev" "pkg-config pkg-config"
	"${CHROMIUM:-chromium} chromium fonts-dejavu-core" "npm nodejs npm"
)
case ${1:-} in
ci) ;;
qualify)
	needs+=(
		"mmdebstrap mmdebstrap" "systemctl systemd" "qemu-system-x86_64 qemu-system-x86" "qemu-img qemu-utils"
		"${PROMETHEUS:-prometheus} prometheus" "prometheus-alertmanager prometheus-alertmanager"
		"socat socat" "nc netcat-openbsd" "nslookup bind9-dnsutils" "jq jq" "jsonnet jsonnet" "openssl openssl"
		"patroni patroni python3-etcd" "nginx nginx"
		"qemu-system-aarch64 qemu-system-arm" "qemu-aarch64-static qemu-user-static" "arch-test arch-test"
		"aarch64-linux-gnu-gcc gcc-aarch64-linux-gnu libc6-dev-arm64-cross"
		"wine wine wine64" "x86_64-w64-mingw32-ld binutils-mingw-w64-x86-64"
	)
	;;
*) echo "usage: $0 ci|qualify" >&2 && exit 2 ;;
esac

if [[ $EUID != 0 ]]; then
	echo "these tests need root: run them with sudo, or run \`make test\`" >&2
	exit 1
fi

if [[ $1 == qualify ]] && ! unshare --mount --net true; then
	echo "most suites would skip their tests, because root cannot make namespaces here: use a virtual machine or a privileged container" >&2
	exit 1
fi

missing=()
for need in "${needs[@]}"; do
	read -ra words <<<"$need"
	command -v "${words[0]}" >/dev/null || { [[ $need == /* ]] && compgen -G "${words[0]}" >/dev/null; } || missing+=("${words[@]:1}")
done

if ((${#missing[@]} > 0)); then
	if ! command -v apt-get >/dev/null; then
		echo "there is no apt-get: install your system's equivalents of ${missing[*]}" >&2
		exit 1
	fi
	echo "installing ${missing[*]}" >&2
	echo "Debian starts the servers that it installs. The tests run their own, so you can disable those." >&2
	export DEBIAN_FRONTEND=noninteractive
	apt-get -qq -o Acquire::Retries=5 update
	apt-get -qq -o Acquire::Retries=5 install -y --no-install-recommends "${missing[@]}"
fi

# Building the arm64 guest runs arm64 programs. Where systemd runs, it has registered their emulator.
binfmt=/proc/sys/fs/binfmt_misc
if [[ $1 == qualify ]] && ! arch-test arm64 >/dev/null; then
	echo "registering qemu-aarch64 in $binfmt, until the next boot" >&2
	{ mountpoint -q $binfmt || mount -t binfmt_misc none $binfmt; } && cat /usr/lib/binfmt.d/qemu-aarch64.conf >$binfmt/register ||
		echo "that failed, so test-systems cannot build its arm64 guest: use a kernel with binfmt_misc" >&2
fi
