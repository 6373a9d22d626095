#!/bin/bash
# Runs `go build` with the given arguments and shows its progress, since a first build compiles
# for minutes without a word. A build that compiles only a few packages stays silent.
#
#   deploy/go-build.sh LABEL [BUILD FLAGS] PACKAGES
set -euo pipefail

label=$1
shift
go=${GO:-go}
# The compiler and the linker are faster with fewer garbage collections.
export GOGC=${GOGC:-400}

# `go build -v` prints the import path of each package it compiles. All other lines pass through.
report() {
	local line count=0
	while IFS= read -r line; do
		if [[ ! $line =~ ^[[:alnum:]][[:alnum:]./_~-]*$ ]]; then
			printf '%s\n' "$line"
		elif ((++count % 100 == 0)); then
			printf '%s: compiled %d packages in %d s, now %s\n' "$label" "$count" "$SECONDS" "$line"
		fi
	done
	if ((count >= 100)); then
		printf '%s: finished after %d s\n' "$label" "$SECONDS"
	fi
}

"$go" build -v "$@" 2>&1 | report >&2
