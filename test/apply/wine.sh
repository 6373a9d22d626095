#!/bin/sh
# Creates a wine prefix in the directory $1, for TestClientForWindows.
#
# Go's runtime gets random bytes from bcryptprimitives.dll, which Debian 12's wine lacks. The prefix
# then gets a DLL that forwards the call to an older function with the same arguments.
set -eu

export WINEPREFIX="$1" WINEDEBUG=-all WINEDLLOVERRIDES='mscoree=;mshtml='
dll=$1/drive_c/windows/system32/bcryptprimitives.dll
[ -e "$dll" ] || { wine wineboot --init && wineserver --wait; }
if [ ! -e "$dll" ]; then
	printf 'LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n' >"$1/forward.def"
	x86_64-w64-mingw32-ld --shared --entry 0 -o "$dll" "$1/forward.def"
fi
