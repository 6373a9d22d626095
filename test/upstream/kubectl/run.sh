#!/usr/bin/env bash
# Starts a control plane and runs upstream's test/cmd against it. kubectl_test.go calls it as the
# first process of new network and PID namespaces, so the servers end with it.
#
# Usage: run.sh xebec|kubernetes, in a copy of upstream's tree whose _output/bin holds the programs.
# CERTS is a master's certificate directory. FOCUS is a regular expression for test function names.
set -o errexit -o nounset -o pipefail
ip link set lo up

source hack/lib/init.sh
source hack/lib/test.sh
source test/cmd/legacy-script.sh

# The tests expect these plugins to be off.
plugins=ServiceAccount,DefaultStorageClass,DefaultTolerationSeconds,MutatingAdmissionWebhook
plugins+=,ValidatingAdmissionWebhook,StorageObjectInUseProtection
# One test looks for upstream's CA, and then uses a certificate that the cluster has signed.
cat hack/testdata/ca/ca.crt "$CERTS/ca.crt" >"$TMPDIR/clients.crt"
api=(--client-ca-file="$TMPDIR/clients.crt" --bind-address=127.0.0.1 --advertise-address=127.0.0.1 --token-auth-file=hack/testdata/auth-tokens.csv
	--authorization-mode=Node,RBAC --disable-admission-plugins="$plugins" --service-cluster-ip-range=10.0.0.0/24)

start_xebec() {
	# The tests replace nodes that have no pod CIDR. This range is used up by the first node.
	xebec server "${api[@]}" --name=master --data-dir="$TMPDIR/data" --cert-dir="$CERTS" \
		--initial-cluster=master=https://127.0.0.1:2380 --disable-scheduler --cluster-cidr=10.244.0.0/24 &
}

start_kubernetes() {
	xebec store --data-dir="$TMPDIR/data" &
	kube-apiserver "${api[@]}" --etcd-servers=http://127.0.0.1:2379 --endpoint-reconciler-type=none \
		--tls-cert-file="$CERTS/apiserver.crt" --tls-private-key-file="$CERTS/apiserver.key" \
		--service-account-issuer=https://kubernetes.default.svc --service-account-key-file="$CERTS/service-account.crt" \
		--service-account-signing-key-file="$CERTS/service-account.key" &
	await kubectl get --raw /readyz
	cp "$HOME/.kube/config" "$TMPDIR/controllers.kubeconfig"
	kube-controller-manager --kubeconfig="$TMPDIR/controllers.kubeconfig" --leader-elect=false --secure-port=0 \
		--cluster-signing-cert-file="$CERTS/ca.crt" --cluster-signing-key-file="$CERTS/ca.key" &
}

# await repeats a command until it succeeds, for five minutes at most.
await() {
	local deadline=$((SECONDS + 300))
	until "$@"; do
		((SECONDS < deadline))
		sleep 1
	done
}

# record_command replaces upstream's, which writes JUnit files. The test reads the lines with "===".
record_command() {
	[[ $1 =~ $FOCUS ]] || return 0
	set +o errexit
	("$@")
	printf '\n=== %s %d\n' "$1" $?
	set -o errexit
}

KUBE_TEMP=$HOME CONTEXT=test SUPPORTED_RESOURCES=("*")
ALLOW_SKEW=true # the server's version has the suffix +xebec
kube::util::ensure-gnu-sed
cp "$CERTS/apiserver.crt" "$TMPDIR" # the tests of `kubectl config` read it
kubectl config set-credentials test-admin --token=admin-token
kubectl config set-cluster local --insecure-skip-tls-verify --server=https://127.0.0.1:6443
kubectl config set-context $CONTEXT --user=test-admin --cluster=local
kubectl config use-context $CONTEXT

"start_$1" >servers.log 2>&1
await kubectl get serviceaccount default
# Upstream runs the tests with the authorization mode AlwaysAllow, which Xebec does not have.
kubectl create clusterrolebinding always-allow --clusterrole=cluster-admin --group=system:authenticated --group=system:unauthenticated
kubectl create -f - <<<'{"apiVersion": "v1", "kind": "Node",
	"metadata": {"name": "127.0.0.1", "annotations": {"save-managers": "true"}}, "status": {"capacity": {"memory": "1Gi"}}}'
runTests
