#!/usr/bin/env bash
# images.sh FOLDER makes FOLDER/images.tar: stand-ins for the images of Kubernetes' conformance tests, without a registry.
# FOLDER has the programs that are built from the module in peer. Needs root and mmdebstrap.
#
# All images have the same files, Debian's and those programs. They differ in their names and in what they start, and two have an extra layer.
set -euo pipefail
programs=$(realpath "$1")
sources=$(cd "$(dirname "$0")/peer" && go list -m -f '{{.Dir}}' k8s.io/kubernetes)/test/images
command -v mmdebstrap >/dev/null || { echo "the images are made by mmdebstrap: install that package" >&2; exit 1; }
work=$(mktemp -d)
trap 'rm -rf --one-file-system "$work"' EXIT
cd "$work"

mmdebstrap --quiet --variant=extract --include=base-files,bash,busybox,curl,netcat-openbsd,bind9-dnsutils,libc-bin,nginx,iproute2 trixie root
(
	cd root
	rm -rf usr/share/{doc,man,locale} etc/{hostname,resolv.conf} dev/*
	mkdir -p uploads usr/local/bin var/run
	ln -s bash bin/sh # the shell of Debian's busybox drops variables with names such as a-b
	ln -s nc.openbsd bin/nc
	for applet in $(chroot . /bin/busybox --list); do
		test -e "bin/$applet" || ln -s busybox "bin/$applet"
	done
	printf 'root:x:0:0::/root:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n' >etc/passwd
	printf 'root:x:0:\nnogroup:x:65534:\n' >etc/group
	echo 'daemon off; events {} http { server { listen 80; root /usr/share/nginx/html; } }' >etc/nginx/nginx.conf
	install "$programs"/{agnhost,sample-apiserver} .
	ln -s agnhost agnhost-2
	install "$programs"/etcd usr/local/bin/
	install -m 4755 "$programs"/nonewprivs usr/local/bin/
	install -m 644 "$sources"/agnhost/porter/localhost.{crt,key} "$sources"/nautilus/html/* .
)
mkdir archive
tar -C root -cf archive/layer.tar .
layer=$(sha256sum archive/layer.tar | cut -d' ' -f1)

# Tests compare the messages of the busybox image's shell, so there it is busybox's. Unlike the real
# image's, Debian's drops variables with names such as a-b, and bash takes over if there is one.
mkdir -p shell/usr/bin
cat >shell/usr/bin/sh <<'END'
#!/bin/bash -p
mapfile -d '' variables </proc/$$/environ
for variable in "${variables[@]}"; do
	[[ ${variable%%=*} =~ ^[A-Za-z_][A-Za-z0-9_]*$ ]] || exec -a "$0" /bin/bash "$@"
done
exec -a "$0" /bin/busybox "$@"
END

# One test mounts the kitten image as a volume and reads these two files.
mkdir -p kitten/etc
cp "$sources"/kitten/html/data.json kitten/
echo 'PRETTY_NAME="Debian, standing in for Alpine Linux"' >kitten/etc/os-release

# add_layer DIR puts the directory's files on top of the current image.
add_layer() {
	chmod -R 755 "$1"
	tar -C "$1" -cf "archive/$1.tar" .
	layers+=", \"$1.tar\"" ids+=", \"sha256:$(sha256sum "archive/$1.tar" | cut -d' ' -f1)\""
}

# The archive is of the sort that `docker save` writes.
entries=()
for name in $("$programs"/e2e.test --list-images); do
	layers='"layer.tar"' ids="\"sha256:$layer\""
	case $name in
	*/agnhost:*) start='"Entrypoint": ["/agnhost"], "Cmd": ["pause"]' ;;
	*/pause:*) start='"Entrypoint": ["/agnhost", "pause"], "User": "65535:65535"' ;;
	*/nautilus:*) start='"Entrypoint": ["/agnhost"], "Cmd": ["test-webserver"]' ;;
	*/busybox:*) start='"Cmd": ["sh"]'; add_layer shell ;;
	*/glibc-dns-testing:* | */etcd:*) start='"Cmd": ["bash"]' ;;
	*/kitten:*) start='"Cmd": ["bash"]'; add_layer kitten ;;
	*/nginx:*) start='"Cmd": ["nginx"]' ;;
	*/nonewprivs:*) start='"Cmd": ["nonewprivs"]' ;;
	*/sample-apiserver:*) start='"Entrypoint": ["/sample-apiserver"]' ;;
	*) continue ;;
	esac
	config=${#entries[@]}.json
	cat >"archive/$config" <<-END
		{"os": "linux", "architecture": "$(go env GOARCH)", "rootfs": {"type": "layers", "diff_ids": [$ids]},
		 "config": {$start, "Env": ["PATH=/usr/local/bin:/usr/bin:/usr/sbin"], "Labels": {"stands-for": "$name"}}}
	END
	entries+=("{\"Config\": \"$config\", \"RepoTags\": [\"$name\"], \"Layers\": [$layers]}")
done
(IFS=,; echo "[${entries[*]}]") >archive/manifest.json
tar -C archive -cf "$programs/images.tar" .
