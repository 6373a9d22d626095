#!/bin/sh
# Services are not restarted: an upgrade that runs on all masters at once would stop the cluster.
for unit in xebec-master xebec-node; do
	if systemctl is-active --quiet "$unit" 2>/dev/null; then
		echo "xebec: $unit still runs the previous program. Run \"systemctl restart $unit\", on one host at a time."
	fi
done
