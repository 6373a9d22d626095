#!/bin/bash
# Builds a guest that the tests in this directory boot, and prints the directory that holds it. All
# are Debian with systemd and cgroup v2. The result is cached until this script changes.
#
#   build.sh plain     the host's release, with networkd and resolved. ufw, firewalld and an NFS
#                      server are installed but disabled.
#   build.sh hardened  Debian 13 with NetworkManager. The kernel's command line selects SELinux or
#                      AppArmor. ufw and firewalld are installed but disabled.
#   build.sh arm64     the host's release, with networkd and resolved.
#
# Needs root, and a Debian host with mmdebstrap, e2fsprogs and openssh-client. The last kind also
# needs qemu-user-static, registered with binfmt_misc.
set -euo pipefail

kind=${1:-}
suite=$(. /etc/os-release && echo "$VERSION_CODENAME")
release=$suite arch=amd64
packages=systemd-sysv,udev,dbus,kmod,procps,iproute2,nftables,curl,busybox-static,openssh-server,sudo,e2fsprogs
disabled=(apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer e2scrub_reap fstrim.timer)
case $kind in
plain)
	packages+=,systemd-resolved,iptables,ufw,firewalld,nfs-kernel-server
	disabled+=(ufw firewalld nfs-server nfs-blkmap rpcbind rpcbind.socket nfs-client.target)
	;;
hardened)
	release=trixie
	packages+=,network-manager,iptables,ufw,firewalld,apparmor,selinux-policy-default,policycoreutils,selinux-utils
	disabled+=(ufw firewalld)
	;;
arm64)
	arch=arm64
	packages+=,systemd-resolved
	;;
*) echo "usage: $0 plain|hardened|arm64" >&2 && exit 2 ;;
esac

cache=${XDG_CACHE_HOME:-$HOME/.cache}/xebec/guest
dir=$cache/$kind-$(sha256sum <"$0" | cut -c1-16)
root=$dir/root

require() {
	command -v "$1" >/dev/null || { echo "guest: $1 is missing: apt-get install $2" >&2; exit 1; }
}

bootstrap() {
	local mirror
	# shellcheck disable=SC2016 # apt expands it
	mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' "Release: $suite" 'Identifier: Packages' | sort -u | sed -n 1p)
	[ -n "$mirror" ] || { echo "guest: apt knows no Debian mirror for $suite: run apt-get update" >&2; exit 1; }

	# The initial ramdisk is minimal, because unpacking the usual one is slow under emulation.
	# shellcheck disable=SC2016 # mmdebstrap passes the root as $1
	mmdebstrap --variant=apt --architectures="$arch" --include="linux-image-$arch,$packages" \
		--essential-hook='mkdir -p "$1/etc/initramfs-tools/conf.d" "$1/usr/share/initramfs-tools/modules.d"' \
		--essential-hook='echo MODULES=list >"$1/etc/initramfs-tools/conf.d/small"' \
		--essential-hook='printf "%s\n" virtio_pci virtio_blk ext4 crc32c_generic >"$1/usr/share/initramfs-tools/modules.d/small"' \
		--customize-hook='chroot "$1" useradd --create-home --uid 1000 --shell /bin/bash user' \
		"$release" "$root" "$mirror"
}

# The gateway and the name server are QEMU's and forward nothing. They are configured so that the
# guest looks like any other host.
configure_network() {
	if [ "$kind" = hardened ]; then
		printf '[connection]\nid=eth0\ntype=ethernet\ninterface-name=eth0\n[ipv4]\nmethod=manual\naddress1=10.0.2.15/24,10.0.2.2\ndns=10.0.2.3\n' |
			install -m 600 /dev/stdin "$root/etc/NetworkManager/system-connections/eth0.nmconnection"
		: >"$root/etc/resolv.conf"
	else
		printf '[Match]\nName=eth0\n[Network]\nAddress=10.0.2.15/24\nGateway=10.0.2.2\nDNS=10.0.2.3\n' >"$root/etc/systemd/network/eth0.network"
		ln -sf ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
		systemctl --quiet --root "$root" enable systemd-networkd systemd-resolved
	fi
}

configure() {
	echo guest >"$root/etc/hostname"
	printf '127.0.0.1 localhost\n127.0.1.1 guest\n' >"$root/etc/hosts"
	mkdir -p "$root/mnt/share"
	printf '/dev/vda / ext4 defaults 0 0\nshare /mnt/share 9p trans=virtio,ro,msize=512000 0 0\n' >"$root/etc/fstab"
	configure_network
	echo 'user ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/user"

	ssh-keygen -q -t ed25519 -N '' -f "$dir/key"
	install -D -m 600 "$dir/key.pub" "$root/root/.ssh/authorized_keys"
	cp "$root/etc/ssh/ssh_host_ed25519_key.pub" "$dir/host.pub"

	systemctl --quiet --root "$root" disable "${disabled[@]}"
	if [ "$kind" = hardened ]; then
		chroot "$root" setfiles -m -F /etc/selinux/default/contexts/files/file_contexts /
	fi
}

mkdir -p "$cache"
exec 9>"$cache/$kind.lock"
flock 9
if [ ! -e "$dir/disk.img" ]; then
	[ "$(id -u)" = 0 ] || { echo "guest: building the guest needs root" >&2; exit 1; }
	require mmdebstrap mmdebstrap
	require mke2fs e2fsprogs
	require ssh-keygen openssh-client
	require systemctl systemd
	echo "guest: building Debian in $dir (a few minutes, once)" >&2
	rm -rf --one-file-system "$dir"
	mkdir "$dir"
	bootstrap >&2
	configure >&2
	cp "$root"/boot/vmlinuz-* "$dir/vmlinuz"
	cp "$root"/boot/initrd.img-* "$dir/initrd"
	mke2fs -q -t ext4 -d "$root" "$dir/disk.new" 12G >&2
	rm -rf --one-file-system "$root"
	mv "$dir/disk.new" "$dir/disk.img"
fi
echo "$dir"
