# `make` lists the targets. Everything is built from this checkout and published Go modules; root is needed where containers run.

GO      ?= go
VERSION ?= $(shell sed -n 's/^var Version = "\(.*\)"/\1/p' internal/release/release.go)
LDFLAGS  = -s -w -X github.com/xebec-io/xebec/internal/release.Version=$(VERSION)
# The version that programs built from k8s.io/kubernetes report. They compare it with the server's.
CLIENT  ?= $(shell sed -n 's/^const Kubernetes = "\(.*\)"/\1/p' internal/release/release.go)
PEER_LDFLAGS = -s -w -X k8s.io/component-base/version.gitVersion=$(CLIENT) \
	-X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=$(word 2,$(subst ., ,$(CLIENT)))

# `make install` puts the program into $(DESTDIR)$(PREFIX)/bin.
PREFIX  ?= /usr/local
# `make dist` builds these architectures. All but the host's need a C cross compiler, for runc.
ARCHS   ?= amd64 arm64
HOST    := $(shell $(GO) env GOHOSTARCH)

# Only starting and stopping a cluster needs root. The user's kubeconfig and proxy settings pass through sudo.
SUDO    ?= $(if $(filter 0,$(shell id -u)),,sudo --preserve-env=KUBECONFIG,HTTP_PROXY,HTTPS_PROXY,NO_PROXY,http_proxy,https_proxy,no_proxy)

export GO
# The program is static: it is its own container image. Only the race detector needs C.
export CGO_ENABLED = 0
# What is built does not depend on the state of the repository, its owner or its path.
export GOFLAGS := $(GOFLAGS) -buildvcs=false -trimpath

.PHONY: help build install up down test test-churn test-guest guest-node-tests test-hosts test-apply test-upgrade test-federation bench-federation test-network test-volumes test-why bench-autoscaling bench-pod-start bench-idle bench-takeover bench-volumes test-logs bench-logs test-metrics bench-metrics check generate bench bench-api sim sim-membership soak fuzz mutants upstream differential scheduler-tests kubectl-tests conformance conformance-peers storage-tests gateway-conformance bench-ingress network-tests autoscaling-tests dist runtime bench-cluster bench-node

help: ## list the targets
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' $(MAKEFILE_LIST) | expand -t 16

build: ## bin/xebec, and the container runtime that it starts on nodes
build: runtime
	deploy/go-build.sh xebec -ldflags '$(LDFLAGS)' -o bin/xebec ./cmd/xebec

runtime:
	deploy/runtime/build.sh

install: ## one file with the container runtime inside, into /usr/local/bin; takes PREFIX and DESTDIR
install: bundled-$(HOST)
	@dir='$(DESTDIR)$(PREFIX)/bin'; mkdir -p "$$dir" 2>/dev/null; if [ -w "$$dir" ]; then sudo=; else sudo='$(SUDO)'; fi; \
		$$sudo install -v -D -m 755 dist/$(HOST)/xebec "$$dir/xebec"

up: ## a cluster on this machine: 3 masters, 2 nodes, an example; uses sudo to start; UP_FLAGS=--help lists more
up: build
	$(SUDO) bin/xebec up $(UP_FLAGS)

down: ## delete that cluster and all its data; takes DOWN_FLAGS
	$(SUDO) bin/xebec down $(DOWN_FLAGS)

test: ## every test but the long ones, with the race detector
test: build
	CGO_ENABLED=1 XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -race -timeout 1h $$($(GO) list ./... | grep -v /test/)
	CGO_ENABLED=1 XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -race -timeout 1h -p 1 ./test/...

test-hosts: ## five hosts with three masters, seven with five, and 60 runs of init and join that are killed at random (root)
test-hosts: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/hosts -count=1 -v -timeout 1h -hosts.nodes=2 -hosts.outage=50s -hosts.rounds=20
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/hosts -count=1 -v -timeout 1h -hosts.nodes=2 -hosts.outage=50s -hosts.masters=5 -run TestCluster

.PHONY: test-hangs
test-hangs: ## each master's disk frozen, then all connections dropped, under writes and rollouts; takes HANG=60s (root, nft, ss, mkfs.ext4)
test-hangs: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/up -count=1 -v -timeout 1h -run TestHangs -up.hang=$(or $(HANG),60s)

.PHONY: test-keys
test-keys: ## all rotations under load, restores from a directory and from S3, and imports from a stock kube-apiserver (root)
test-keys: build
	cd bench/peer/etcd && $(GO) build -ldflags '-s -w' -o $(CURDIR)/bin/etcd go.etcd.io/etcd/server/v3
	cd test/upstream/kube-apiserver && $(GO) build -ldflags '$(PEER_LDFLAGS)' -o $(CURDIR)/bin/ k8s.io/kubernetes/cmd/kube-apiserver
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/keys -count=1 -v -timeout 1h -keys.long -keys.peers=$(CURDIR)/bin

test-upgrade: ## upgrades and rollbacks under load, from two earlier commits and to broken programs; ten minutes (root, openssh-server)
test-upgrade: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/upgrade -count=1 -v -timeout 2h -upgrade.long

test-apply: ## cluster apply against sshd on five hosts: failing hosts, and 50 runs that are killed at random; takes KILLS and SEED (root, openssh-server, sudo)
test-apply: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/apply -count=1 -v -timeout 3h -apply.long -apply.kills=$(or $(KILLS),50) -apply.seed=$(or $(SEED),1)

test-federation: ## 100 random partitions, restarts and restores; timed failovers between real clusters; the manual's walk-through; takes SEED, KUBE_APISERVER and HELM (root)
test-federation: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/federation -count=1 -v -timeout 1h -federation.rounds=100 -federation.seed=$(or $(SEED),1) \
		-federation.cutoffs=4 -federation.limit=30s -federation.laptop -federation.kube-apiserver='$(abspath $(KUBE_APISERVER))' -federation.helm='$(HELM)'

bench-federation: ## time until a change reaches 10 members that have 1,000 objects, and the memory of their agents
bench-federation: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/federation -run '^$$' -bench Propagation -benchtime 500x -timeout 1h

test-network: ## 1,000 pod starts under a default-deny policy, and clusters whose primary or only IP family is IPv6 (root)
test-network: build
	$(GO) test ./network -count=1 -v -timeout 1h -run TestDefaultDeny -policy.starts=1000
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/hosts -count=1 -v -timeout 1h -run TestIPv6Only -hosts.ipv6
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/up -count=1 -v -timeout 1h -run TestCluster -skip /load_balancer -up.families=ipv6
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/up -count=1 -v -timeout 1h -run TestCluster -skip /load_balancer -up.families=ipv6,ipv4

test-volumes: ## PostgreSQL five times through each fault, and 200 kills during provisioning and deletion; takes SEED (root, postgresql)
test-volumes: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/volumes -count=1 -v -timeout 3h -volumes.rounds=5 -volumes.kills=200 -volumes.seed=$(or $(SEED),1)

test-why: ## seed over 100 faults on a real cluster and score the answers of xebec why; some six minutes (root)
test-why: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/why -count=1 -v -timeout 1h -why.faults

bench-volumes: ## time from a claim to a running pod, time to bind 100 claims, memory of the volume driver (root)
bench-volumes: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/volumes -run '^$$' -bench Volumes -benchtime 100x -timeout 1h

bench-pod-start: ## time until a Deployment's 100 pods are ready on two nodes (root)
bench-pod-start: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/up -run '^$$' -bench PodStart -benchtime 5x -timeout 30m

bench-autoscaling: ## time until a new pod has metrics, and from a step in load to the new replica count (root)
bench-autoscaling: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/up -run '^$$' -bench Autoscaling -benchtime 5x

test-logs: ## log search against grep: 90 s at 20,000 lines a second, with rotation, kills and the pod's deletion (root)
test-logs: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/logs -count=1 -v -timeout 1h -logs.seconds=90 -logs.kills=3 -logs.expensive

bench-logs: ## idle memory of the logs add-on, searches among 10 million lines, and the most expensive one; three minutes (root)
bench-logs: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/logs -run '^$$' -bench Logs -benchtime 1x -timeout 1h

# The dashboard's bundle is committed, so only these targets, check and generate need Node.js.
.PHONY: dashboard test-dashboard bench-dashboard
WEB = addons/dashboard/web
$(WEB)/node_modules: $(WEB)/package-lock.json
	cd $(WEB) && npm ci --no-audit --no-fund --fetch-retries 5
	touch $@

dashboard: ## format the dashboard's TypeScript and rebuild its committed bundle (Node.js)
dashboard: $(WEB)/node_modules
	cd $(WEB) && npm run --silent format && npm run --silent build

test-dashboard: ## Chromium drives the dashboard of a real cluster; takes RUN=regexp and SCREENSHOTS=dir (root, Node.js, chromium)
test-dashboard: build $(WEB)/node_modules
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec XEBEC_SCREENSHOTS='$(abspath $(SCREENSHOTS))' $(GO) test ./test/dashboard -count=1 -v -timeout 30m -run TestBrowser -dashboard.browser -dashboard.run '$(RUN)'

bench-dashboard: ## the list of 30,000 pods in Chromium: time to the first rows, traffic and heap; takes PODS (root, Node.js, chromium)
bench-dashboard: build $(WEB)/node_modules
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/dashboard -run '^$$' -bench . -benchtime 1x -timeout 30m -dashboard.pods=$(or $(PODS),30000)

PROMETHEUS ?= prometheus
test-metrics: ## history and alerts in a real cluster and beside a stock Prometheus; takes PROMETHEUS=path (root, prometheus, promtool, prometheus-alertmanager)
test-metrics: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec XEBEC_PROMETHEUS='$(PROMETHEUS)' $(GO) test ./addons/metrics ./test/metrics -p 1 -count=1 -v -timeout 30m -run 'Stock|Addon'

bench-metrics: ## memory and CPU of the metrics add-on, idle and with 50,000 series; under four minutes (root)
bench-metrics: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/metrics -run '^$$' -bench History -benchtime 1x

TRAEFIK ?= traefik
bench-ingress: ## the ingress proxy side by side with Traefik, under four minutes; takes TRAEFIK=path and QUICK=1 (root)
bench-ingress: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec XEBEC_TRAEFIK='$(TRAEFIK)' XEBEC_QUICK='$(QUICK)' $(GO) test ./addons/ingress -count=1 -v -run TestBesideTraefik

test-churn: ## 30 minutes of pod churn on a node whose processes are killed at random; nothing may leak (root)
test-churn: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/churn -count=1 -v -timeout 1h -churn.time=30m -churn.kills=10s -churn.rounds=15 -churn.seed=$$(date +%s)

bench-takeover: ## time from the death of a floating address's holder until a client uses the next one (root)
	$(GO) test ./internal/announce -run '^$$' -bench Takeover -benchtime 20x

bench-idle: ## memory and CPU of an idle host after xebec init; two minutes (root)
bench-idle: build
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/hosts -run '^$$' -bench IdleHost -benchtime 1x

test-guest: ## the .deb on an emulated Debian host with systemd and cgroup v2; RUN=regexp picks tests (root, QEMU, mmdebstrap)
test-guest: bundled-amd64
	deploy/package/build.sh $(VERSION) amd64 deb
	$(GO) test -tags guest -count=1 -v -timeout 4h -run '$(RUN)' ./test/guest \
		-deb $(CURDIR)/dist/xebec_$(VERSION:v%=%)_linux_amd64.deb -logs $(CURDIR)/bin/guest $(GUEST_FLAGS)

guest-node-tests: ## those of Kubernetes' node tests that need cgroup v2 or kernel modules, on the emulated host (root, QEMU, mmdebstrap)
guest-node-tests: conformance-peers
	$(MAKE) test-guest RUN=TestKubernetesNodeTests GUEST_FLAGS='-peers $(CURDIR)/bin/conformance'

check: ## format, vet, staticcheck, import floors, compatibility with the last release, and that generated files are fresh (Node.js)
check: $(WEB)/node_modules
	cd $(WEB) && npm run --silent check
	@unformatted=$$(gofmt -l $$(find . -name '*.go')); test -z "$$unformatted" || { echo "gofmt wants to change:"; echo "$$unformatted"; exit 1; }
	$(GO) vet ./...
	$(GO) vet -tags guest ./test/guest
	$(GO) tool staticcheck ./...
	$(GO) test ./internal/floors
	$(GO) test -tags compat -count=1 -timeout 1h -run TestSource ./test/compat
	$(GO) test -run TestReleasedCommands ./cmd/xebec
	@before=$$(git diff | sha256sum); $(GO) generate ./... && test "$$before" = "$$(git diff | sha256sum)" || { echo "make generate changed files: commit them"; exit 1; }

generate: ## files that are made from others, docs/commands.md and docs/metrics.md among them
generate: dashboard
	$(GO) generate ./...
	$(GO) test ./cmd/xebec -run TestCommandReference -rewrite-reference
	$(GO) test ./test/compat -tags compat -timeout 1h -run TestSource/reference -rewrite-reference

bench: ## the store side by side with etcd, about an hour; BENCH_FLAGS=--quick tries it out, --help lists more
bench: build
	cd bench/peer/etcd && $(GO) build -ldflags '-s -w' -o $(CURDIR)/bin/etcd go.etcd.io/etcd/server/v3
	bin/xebec bench --json $(BENCH_FLAGS)

bench-api: ## the API server side by side with kube-apiserver on etcd, some 30 minutes; BENCH_FLAGS=--help lists more
bench-api: build
	cd bench/peer/etcd && $(GO) build -ldflags '-s -w' -o $(CURDIR)/bin/etcd go.etcd.io/etcd/server/v3
	cd test/upstream/kube-apiserver && $(GO) build -ldflags '-s -w' -o $(CURDIR)/bin/kube-apiserver k8s.io/kubernetes/cmd/kube-apiserver
	bin/xebec bench api --json $(BENCH_FLAGS)

bench-cluster: ## the scheduler and controllers side by side with Kubernetes', on hollow nodes; BENCH_FLAGS=--help lists more
bench-cluster: build
	cd bench/peer/etcd && $(GO) build -ldflags '-s -w' -o $(CURDIR)/bin/etcd go.etcd.io/etcd/server/v3
	cd test/upstream/kube-apiserver && $(GO) build -ldflags '$(PEER_LDFLAGS)' -o $(CURDIR)/bin/ k8s.io/kubernetes/cmd/kube-apiserver
	cd test/upstream/conformance/peer && $(GO) build -ldflags '$(PEER_LDFLAGS)' -o $(CURDIR)/bin/ k8s.io/kubernetes/cmd/kube-controller-manager k8s.io/kubernetes/cmd/kube-scheduler
	bin/xebec bench cluster --json $(BENCH_FLAGS)

bench-node: ## pod starts and new Services, side by side with a stock kubelet and kube-proxy; takes PAIRS (root, nft)
bench-node: build
	cd test/upstream/conformance/peer && $(GO) build -ldflags '$(PEER_LDFLAGS)' -o $(CURDIR)/bin/ k8s.io/kubernetes/cmd/kubelet k8s.io/kubernetes/cmd/kube-proxy
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/node -run '^$$' -bench Node -benchtime 1x -timeout 2h \
		-node.peers=$(CURDIR)/bin -node.pairs=$(or $(PAIRS),5) -node.results=$(CURDIR)/bench/results

sim: ## 200 seeds of the simulated store
	cd sim && $(GO) test -run 'TestSeeds|TestHangs' -count=1 -timeout 2h -sim.seeds=200 -sim.hangs=200

sim-membership: ## 1,000 random changes of its members, by people and by the autopilot, under faults
	cd sim && $(GO) test -run TestSeeds -count=1 -timeout 2h -sim.members -sim.seeds=0 -sim.sequences=1000

SOAK ?= 1h
soak: ## the simulator with new seeds for an hour, or SOAK=8h; then 200 tortures of real processes (root), as long again of stalling disks, 1,000 seeds of the controllers under faults, and 10,000 damaged sectors
soak: build
	cd sim && $(GO) test -run TestSeeds -count=1 -timeout 0 -sim.seeds=0 -sim.time=$(SOAK) -sim.seed=$$(date +%s)
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/fault -count=1 -timeout 0 -fault.seeds=200 -fault.seed=$$(date +%s) -fault.time=15s
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test ./test/fault -count=1 -timeout 0 -run TestStalls -v -fault.stalls=$(SOAK)
	$(GO) test ./backup -count=1 -timeout 0 -run TestFaultyTarget -backup.seeds=2000 -backup.seed=$$(date +%s)
	$(GO) test ./test/cluster -count=1 -timeout 0 -run 'Test(Volume)?Faults' -cluster.seeds=1000 -cluster.seed=$$(date +%s)
	$(GO) test ./apiserver/authz -count=1 -run TestDecisionsEqualModel -authz.decisions=1000000
	$(GO) test ./test/corruption -count=1 -timeout 0 -corruption.changes=10000 -corruption.seed=$$(date +%s)

FUZZ ?= 1h
fuzz: ## every fuzzer, one after the other, for an hour each, or FUZZ=1m
	@grep -r '^func Fuzz' --include='*_test.go' . | sed 's,^\(.*\)/[^/]*:func \(Fuzz[A-Za-z]*\).*,\1 \2,' | sort | while read -r package target; do \
		echo "== $$package $$target"; $(GO) test $$package -run '^$$' -fuzz "^$$target$$" -fuzztime $(FUZZ) || exit 1; done

mutants: ## break the store in some 90 places, one after the other, and list what no test notices; some 20 minutes
	$(GO) run ./sim/mutants

upstream: ## a stock kube-apiserver on the store, etcd's own end-to-end tests, and etcd's configurations: half an hour
upstream: build
	cd test/upstream/kube-apiserver && XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -count=1 -v -timeout 1h .
	cd test/upstream/etcd && $(GO) run . -xebec $(CURDIR)/bin/xebec
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -count=1 -timeout 1h -parallel 8 ./cmd/xebec/internal/etcdflags -run TestLikeEtcd -start-all

differential: ## some 14,000 requests to a stock kube-apiserver and to ours; bin/differences.txt tells where the answers differ
differential: build
	cd test/upstream/kube-apiserver && $(GO) build -o $(CURDIR)/bin/ k8s.io/kubernetes/cmd/kube-apiserver k8s.io/kubernetes/cmd/kube-controller-manager
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -tags differential -count=1 -v -timeout 1h ./test/upstream/differential -reference $(CURDIR)/bin/kube-apiserver \
		-controller-manager $(CURDIR)/bin/kube-controller-manager -report $(CURDIR)/bin/differences.txt

scheduler-tests: ## random clusters and pods for a stock kube-scheduler and for ours; takes SCHEDULER_FLAGS='-seed=N -seeds=N'
	cd test/upstream/conformance/peer && $(GO) build -ldflags '$(PEER_LDFLAGS)' -o $(CURDIR)/bin/ k8s.io/kubernetes/cmd/kube-scheduler
	$(GO) test -tags scheduler -count=1 -v -timeout 2h ./test/upstream/scheduler -reference $(CURDIR)/bin/kube-scheduler $(SCHEDULER_FLAGS)

kubectl-tests: ## Kubernetes' own kubectl tests, with a stock kubectl and with xebec kubectl; FOCUS=regexp runs some (root)
kubectl-tests: build
	cd test/upstream/kube-apiserver && $(GO) build -ldflags '$(PEER_LDFLAGS)' -o $(CURDIR)/bin/kubernetes/ tool
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -tags kubectl -count=1 -v -timeout 3h ./test/upstream/kubectl -focus '$(FOCUS)' \
		-kubernetes "$$(cd test/upstream/kube-apiserver && $(GO) list -m -f '{{.Dir}}' k8s.io/kubernetes)" -peers $(CURDIR)/bin/kubernetes -logs $(CURDIR)/bin/kubectl-tests

conformance: ## Kubernetes' conformance, node and scheduling tests, and helm; rewrites docs/conformance.md; FOCUS=regexp runs some (root, mmdebstrap)
conformance: conformance-peers
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -tags conformance -count=1 -v -parallel 7 -timeout 4h -skip 'TestStorage|TestNetwork|TestAutoscaling' ./test/upstream/conformance \
		-peers $(CURDIR)/bin/conformance -focus '$(FOCUS)' -report $(CURDIR)/docs/conformance.md

storage-tests: ## csi-sanity, and Kubernetes' storage tests for the local classes; FOCUS=regexp runs some of the latter (root, mmdebstrap)
storage-tests: conformance-peers
	cd test/upstream/csi/peer && $(GO) build -o $(CURDIR)/bin/ tool
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -tags csi -count=1 -v ./test/upstream/csi -sanity $(CURDIR)/bin/csi-sanity
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -tags conformance -count=1 -v -timeout 4h -run TestStorage ./test/upstream/conformance \
		-peers $(CURDIR)/bin/conformance -focus '$(FOCUS)'

network-tests: ## Kubernetes' network tests on hosts in two subnets; FOCUS=regexp runs some, KUBE_PROXY=FILE also tests --proxy-mode none (root, mmdebstrap)
network-tests: conformance-peers
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -tags conformance -count=1 -v -timeout 4h -run 'TestNetwork|TestKubeProxy' ./test/upstream/conformance \
		-peers $(CURDIR)/bin/conformance -focus '$(FOCUS)' -kube-proxy '$(KUBE_PROXY)'

autoscaling-tests: ## Kubernetes' tests of the HorizontalPodAutoscaler; needs idle cores; FOCUS=regexp runs some (root, mmdebstrap)
autoscaling-tests: conformance-peers
	XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -tags conformance -count=1 -v -timeout 4h -run TestAutoscaling ./test/upstream/conformance \
		-peers $(CURDIR)/bin/conformance -focus '$(FOCUS)' -procs $$(nproc)

gateway-conformance: ## the Gateway API's conformance suite, and ACME against Pebble; RUN=regexp picks tests; writes bin/gateway/report.yaml (root)
gateway-conformance: build
	cd test/upstream/gateway && $(GO) build -ldflags '-s -w' -o $(CURDIR)/bin/gateway/ tool ./dns
	XEBEC_PEBBLE=$(CURDIR)/bin/gateway/pebble $(GO) test -count=1 -run TestACME ./addons/ingress
	cd test/upstream/gateway && XEBEC_PROGRAM=$(CURDIR)/bin/xebec $(GO) test -count=1 -v -timeout 1h -run 'TestConformance/$(RUN)' . \
		-peers $(CURDIR)/bin/gateway -report-output $(CURDIR)/bin/gateway/report.yaml

.PHONY: mcs-conformance
mcs-conformance: ## the Multi-Cluster Services suite and failures, on two clusters; takes RUN=regexp and DASHBOARD=1; writes bin/mcs/report.yaml (root, socat, nc, nslookup)
mcs-conformance: build $(if $(DASHBOARD),$(WEB)/node_modules)
	cd test/upstream/mcs && $(GO) test -c -o $(CURDIR)/bin/mcs/suite .
	cd bin/mcs && XEBEC_PROGRAM=$(CURDIR)/bin/xebec unshare --net ./suite -test.v -test.timeout 1h -test.run '$(RUN)' \
		$(if $(DASHBOARD),-browser $(CURDIR)/$(WEB))

conformance-peers: build
	cd test/upstream/conformance/peer && $(GO) build -ldflags '-s -w' -o $(CURDIR)/bin/conformance/ tool
	cd test/upstream/conformance/peer && $(GO) test -c -vet=off -ldflags '$(PEER_LDFLAGS)' -o $(CURDIR)/bin/conformance/ k8s.io/kubernetes/test/e2e
	cd bench/peer/etcd && $(GO) build -ldflags '-s -w' -o $(CURDIR)/bin/conformance/etcd go.etcd.io/etcd/server/v3
	test/upstream/conformance/images.sh bin/conformance

dist: ## a .deb, an .rpm and a tar archive for each of ARCHS, with SHA256SUMS, in dist/
dist: $(ARCHS:%=bundled-%)
	rm -f dist/xebec dist/xebec_*
	$(if $(filter $(HOST),$(ARCHS)),cp dist/$(HOST)/xebec dist/xebec)
	for arch in $(ARCHS); do deploy/package/build.sh $(VERSION) $$arch || exit 1; done
	cd dist && sha256sum xebec_* >SHA256SUMS && du -h xebec_*

# bundled-ARCH builds dist/ARCH/xebec, which carries the container runtime.
bundled-%: RUNTIME = $(if $(filter $(HOST),$*),dist/runtime,dist/$*/runtime)
bundled-%: ARCHIVE = internal/bundle/runtime-$*.tar.zst
bundled-%:
	GOARCH=$* deploy/runtime/build.sh $(RUNTIME)
	test $(ARCHIVE) -nt $(RUNTIME)/.inputs || $(GO) run ./internal/bundle/pack $(RUNTIME) $(ARCHIVE)
	GOARCH=$* deploy/go-build.sh xebec -tags bundle -ldflags '$(LDFLAGS)' -o dist/$*/xebec ./cmd/xebec
