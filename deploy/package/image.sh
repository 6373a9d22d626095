#!/bin/sh
# Packs dist/ARCH/xebec into a container image in dist/, in the format of `docker save`. `make dist`
# calls it. The image also has what a node takes from its host: Debian's CA certificates, e2fsprogs
# for volumes, kmod, and busybox for a shell.
#
#   deploy/package/image.sh VERSION ARCH
set -eu
. "$(dirname "$0")/archive.sh"

version=${1#v} arch=$2
command -v mmdebstrap >/dev/null || { echo "the container image needs mmdebstrap: apt-get install mmdebstrap" >&2; exit 1; }

collect_bundled "$version" "$arch"
cd "$stage"
# Packages are only unpacked, which needs neither root nor an emulator.
mmdebstrap --quiet --mode=chrootless --variant=extract --architectures="$arch" --include=busybox,ca-certificates,e2fsprogs,kmod bookworm root
cat root/usr/share/ca-certificates/mozilla/*.crt >root/etc/ssl/certs/ca-certificates.crt
rm -rf root/dev root/var root/etc/apt root/etc/hostname root/etc/resolv.conf root/usr/share/locale root/usr/share/man
mkdir -p root/var root/run root/root root/tmp
chmod 1777 root/tmp
echo 'root:x:0:0:root:/root:/bin/sh' >root/etc/passwd
echo 'root:x:0:' >root/etc/group
for name in sh cat cp date df dmesg du free grep head ip kill less ls mkdir mv ps rm sed sleep tail tar timeout uname uptime vi; do
	ln -s busybox "root/bin/$name"
done
# `xebec init` copies a program outside /usr into the volume, so an upgrade outlasts the container.
mv xebec root/bin/xebec
ln -s xebec root/bin/kubectl
install -D -m 644 -t root/usr/share/doc/xebec LICENSE THIRD_PARTY_LICENSES sbom.cdx.json
archive -f layer.tar -C root .

cat >config.json <<END
{
  "architecture": "$arch", "os": "linux",
  "config": {
    "Entrypoint": ["/bin/xebec", "container"], "Env": ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"],
    "Volumes": {"/var": {}}, "ExposedPorts": {"6443/tcp": {}}
  },
  "rootfs": {"type": "layers", "diff_ids": ["sha256:$(sha256sum layer.tar | cut -d' ' -f1)"]}
}
END
echo '[{"Config": "config.json", "RepoTags": ["xebec.io/host:v'"$version"'"], "Layers": ["layer.tar"]}]' >manifest.json
archive -zf "$top/dist/xebec_${version}_image_$arch.tar.gz" manifest.json config.json layer.tar
