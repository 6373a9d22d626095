#!/bin/sh
# dpkg passes "remove" and rpm passes 0 when the package is removed and not upgraded.
case $1 in
remove | 0)
	if [ -e /var/lib/xebec/host.json ]; then
		echo "xebec: this host is still part of a cluster. Its data stays in /var/lib/xebec, but its services cannot start again until the package is reinstalled."
	fi
	;;
esac
