#!/bin/sh
# Writes the image busybox:test to standard output, in the format of docker save.
set -eu
dir=$(mktemp -d)
trap 'rm -r "$dir"' EXIT
cd "$dir"
mkdir -p root/bin root/tmp
cp /bin/busybox root/bin
for name in sh httpd wget timeout; do ln -s busybox "root/bin/$name"; done
tar -C root -cf layer.tar .
sum=$(sha256sum layer.tar | cut -d' ' -f1)
echo '{"architecture":"'"$(dpkg --print-architecture)"'","os":"linux","config":{"Env":["PATH=/bin"]},"rootfs":{"type":"layers","diff_ids":["sha256:'"$sum"'"]}}' >config.json
echo '[{"Config":"config.json","RepoTags":["busybox:test"],"Layers":["layer.tar"]}]' >manifest.json
tar -cf - manifest.json config.json layer.tar
