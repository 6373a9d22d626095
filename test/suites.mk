# Xebec's own long suites. `make qualify` runs each target that has a description, in this order.

SUITE = $(BIN)/testrun test -vet=off -count=1 -v -timeout 1h
# The variables that change what a suite runs.
SUITE_OPTIONS = RUN FOCUS SOAK FUZZ HANG KILLS GUEST_FLAGS SCHEDULER_FLAGS TEST_FLAGS PACKAGES
NEW_SEED = $(or $(SEED),$(shell date +%s))

test-all: ## make test with its long tests and the race detector, and without cached results (root)
	$(MAKE) test LONG=1 RACE=1 TEST_FLAGS=-count=1

test-compat: ## the data of every release opens in this program (root)
	$(SUITE) ./test/compat -compat.all

test-dashboard: ## Chromium drives the dashboard of a real cluster; takes RUN=regexp and SCREENSHOTS=dir (root, Node.js, chromium)
test-dashboard: $(WEB)/node_modules
	XEBEC_SCREENSHOTS='$(abspath $(SCREENSHOTS))' $(SUITE) ./test/dashboard -timeout 30m -run TestBrowser -dashboard.browser -dashboard.run '$(RUN)'

test-sim: ## 200 seeds of the simulated store, 200 with only hangs, and 200 in which it follows another
	$(SUITE) ./sim -run 'TestSeeds|TestHangs|TestFollow' -sim.seeds=200 -sim.hangs=200 -sim.follows=200

test-sim-membership: ## 1,000 random changes of its members, by people and by the autopilot, under faults
	$(SUITE) ./sim -run TestSeeds -timeout 2h -sim.members -sim.seeds=0 -sim.sequences=1000

test-mutants: ## break the code in one place after the other, and list what no test notices; takes RUN=regexp
	$(GO) run ./sim/mutants -run '$(RUN)'

test-certificates: ## 15 minutes of load on three masters whose certificates last two (root)
	$(SUITE) ./test/certificates -lifetime=2m -duration=15m -masters=3

test-disaster: ## 20 losses of all members under load; a backup may lack at most the last second
	$(SUITE) ./test/disaster -trials=20

test-follow: ## 50 moves from etcd with kills on both sides, and one under Patroni; takes SEED, and ETCD=path for another version (root, patroni, postgresql)
test-follow: $(if $(ETCD),,bin/etcd)
	$(SUITE) ./test/follow -follow.etcd='$(abspath $(or $(ETCD),bin/etcd))' -follow.moves=50 -follow.seed=$(or $(SEED),1) -follow.patroni=patroni

test-hosts: ## five hosts with three masters, seven with five, and 60 runs of init and join that are killed at random (root)
	$(SUITE) ./test/hosts -hosts.nodes=2 -hosts.outage=50s -hosts.rounds=20 -hosts.repair
	$(SUITE) ./test/hosts -hosts.nodes=2 -hosts.outage=50s -hosts.masters=5 -run TestCluster

test-moves: ## workers, masters and all hosts at once change their addresses (root, nft)
	$(SUITE) ./test/hosts -run 'Move|TestCopyOfAHost' -hosts.moves

test-nat: ## nodes behind NAT, and a master behind a cloud's (root, nft)
	$(SUITE) ./test/hosts -run NAT -hosts.nat

test-operator: ## 30 random sequences of faults and operators' commands on four hosts, 15 steps each; takes SEED (root, curl, nft)
	$(SUITE) ./test/operator -timeout 6h -run 'TestSeeds|TestRival' -operator.seeds=30 -operator.seed=$(or $(SEED),1)

test-procedures: ## the commands of docs/operate on a host with all add-ons (root, curl, promtool)
test-procedures: bin/etcdctl
	$(SUITE) ./test/operator -run TestManual -operator.etcdctl=$(BIN)/etcdctl

test-disks: ## masters and a node restart on disks that are out of blocks or inodes (root, mkfs.ext4)
	$(SUITE) ./test/hosts -run TestFullDisk -hosts.disks

test-hangs: ## each master's disk frozen, then all connections dropped, under writes and rollouts; takes HANG=60s (root, nft, ss, mkfs.ext4)
	$(SUITE) ./test/up -run TestHangs -up.hang=$(or $(HANG),60s)

test-keys: ## all rotations under load, restores from a directory and from S3, and imports from a stock kube-apiserver (root)
test-keys: bin/etcd bin/kube-apiserver
	$(SUITE) ./test/keys -keys.long -keys.peers=$(BIN)

test-hardened: ## the tutorial, join, restore and the Gateway API's conformance suite under --profile hardened (root, curl)
test-hardened: bin/gateway/
	$(SUITE) ./test/up -run TestTutorial -up.profile=hardened
	$(SUITE) ./test/security -run TestProfile -security.long
	cd test/upstream/gateway && $(SUITE) -run TestConformance . -peers $(BIN)/gateway -profile=hardened

test-upgrade: ## upgrades and rollbacks under load, from each release and to broken programs; a federation (root, openssh-server)
	$(SUITE) ./test/upgrade -timeout 2h -upgrade.long

test-apply: ## cluster apply against sshd on five hosts: failing hosts, and 50 runs that are killed at random; takes KILLS and SEED (root, openssh-server, sudo)
	$(SUITE) ./test/apply -timeout 3h -apply.long -apply.kills=$(or $(KILLS),50) -apply.seed=$(or $(SEED),1)

test-charts: ## a chart with CRDs and hooks is installed, upgraded and removed by cluster apply while masters are killed 20 times; takes KILLS, SEED and HELM (root, openssh-server)
test-charts: $(if $(HELM),,bin/helm)
	$(SUITE) ./addons/manifests/internal/release -run TestKilledAfterAWrite -release.every-write
	$(SUITE) ./test/apply -run 'TestChartUnderKills|TestManifests' -apply.master-kills=$(or $(KILLS),20) -apply.seed=$(or $(SEED),1) -apply.helm='$(or $(HELM),$(BIN)/helm)'

test-federation: ## 200 sequences of operations beside a plain cluster, and 200 with faults; 100 random partitions, restarts and restores; timed failovers between real clusters; the manual's walk-through; takes SEED, KUBE_APISERVER and HELM (root)
test-federation: $(if $(KUBE_APISERVER),,bin/kube-apiserver) $(if $(HELM),,bin/helm)
	$(SUITE) ./test/federation -federation.seeds=200 -federation.rounds=100 -federation.seed=$(or $(SEED),1) \
		-federation.cutoffs=4 -federation.limit=30s -federation.laptop -federation.boot -federation.kube-apiserver='$(abspath $(or $(KUBE_APISERVER),bin/kube-apiserver))' -federation.helm='$(or $(HELM),$(BIN)/helm)'

test-network: ## 1,000 pod starts under a default-deny policy, 10 rolling updates behind an Ingress, and clusters whose primary or only IP family is IPv6 (root)
	$(SUITE) ./network -run 'TestDefaultDeny|TestPolicyPrecedesThePod' -policy.starts=1000
	$(SUITE) ./test/up -run TestCluster/ingress -up.rollouts=10
	$(SUITE) ./test/hosts -run TestIPv6Only -hosts.ipv6
	$(SUITE) ./test/up -run TestCluster -skip /load_balancer -up.families=ipv6
	$(SUITE) ./test/up -run TestCluster -skip /load_balancer -up.families=ipv6,ipv4

test-volumes: ## PostgreSQL five times through each fault, and 200 kills during provisioning and deletion; takes SEED (root, postgresql)
	$(SUITE) ./test/volumes -run TestVolumes -timeout 3h -volumes.rounds=5 -volumes.kills=200 -volumes.seed=$(or $(SEED),1)

test-volume-copies: ## PostgreSQL with 2 GB is moved, promoted and restored, and 200 kills during backups and moves; takes SEED (root, postgresql)
	$(SUITE) ./test/volumes -run 'TestCopies|TestDatabaseSurvives' -timeout 3h -volumes.scale=135 -volumes.copy-kills=200 -volumes.seed=$(or $(SEED),1)

test-history: ## random changes are undone while masters are killed and the undo is interrupted; takes SEED (root)
	$(SUITE) ./test/history -history.rounds=10 -history.seed=$(or $(SEED),1)

test-why: ## seed over 150 faults on a real cluster and score the causes and changes that xebec why names; some 12 minutes (root)
	$(SUITE) ./test/why -why.faults

test-logs: ## log search against grep: 90 s at 20,000 lines a second, with rotation, kills and the pod's deletion (root)
	$(SUITE) ./test/logs -logs.seconds=90 -logs.kills=3 -logs.expensive

PROMETHEUS ?= prometheus
test-metrics: ## history and alerts in a real cluster and beside a stock Prometheus; takes PROMETHEUS=path (root, prometheus, promtool, prometheus-alertmanager)
	XEBEC_PROMETHEUS='$(PROMETHEUS)' $(SUITE) ./addons/metrics ./test/metrics -p 1 -timeout 30m -run 'Stock|Addon'
	$(SUITE) ./addons/metrics/internal/promapi -run TestPromQL

test-churn: ## 30 minutes of pod churn on a node whose processes are killed at random; nothing may leak (root)
	$(SUITE) ./test/churn -churn.time=30m -churn.kills=10s -churn.rounds=15 -churn.seed=$(NEW_SEED)

test-cluster-soak: ## 100 minutes of load and faults on five hosts with short lifetimes; nothing may be lost or leak; takes SOAK=8h (root, nft, postgresql)
	$(SUITE) ./test/soak -timeout 0 -soak.time=$(or $(SOAK),100m)

test-guest: ## the .deb on an emulated Debian host with systemd and cgroup v2; RUN=regexp picks tests (root, QEMU, mmdebstrap)
test-guest: bundled-amd64
	deploy/package/build.sh $(VERSION) amd64 deb
	$(SUITE) -tags guest -timeout 4h -run '$(RUN)' ./test/guest \
		-deb $(CURDIR)/dist/xebec_$(VERSION:v%=%)_linux_amd64.deb -logs $(BIN)/guest $(GUEST_FLAGS)

test-crun: ## the tests of a node with Debian 13's crun as its default runtime (root, mmdebstrap)
	test/guest/runtimes.sh $(BIN)/runtimes crun
	$(SUITE) ./test/node -node.crun=$(BIN)/runtimes

test-runtimes: ## crun, gVisor, limited swap and exclusive CPUs on that host (root, QEMU, mmdebstrap)
	test/guest/runtimes.sh $(BIN)/runtimes
	$(MAKE) test-guest RUN=TestRuntimes GUEST_FLAGS='-runtimes $(BIN)/runtimes $(GUEST_FLAGS)'

test-systems: ## init, the tutorial, a reboot and reset with SELinux, with AppArmor, and on arm64; takes RUN=regexp (root, QEMU, mmdebstrap, qemu-user-static, a cross compiler)
test-systems: bundled-arm64
	deploy/package/build.sh $(VERSION) arm64 deb
	$(MAKE) test-guest RUN='$(or $(RUN),TestSELinux|TestAppArmor|TestARM64)' GUEST_FLAGS='-deb-arm64 $(CURDIR)/dist/xebec_$(VERSION:v%=%)_linux_arm64.deb $(GUEST_FLAGS)'

test-guest-image: ## the container image on cgroup v2 (root, QEMU, mmdebstrap)
test-guest-image: bundled-amd64
	deploy/package/image.sh $(VERSION) amd64
	$(MAKE) test-guest RUN=TestContainer GUEST_FLAGS='-image $(CURDIR)/dist/xebec_$(VERSION:v%=%)_image_amd64.tar.gz $(GUEST_FLAGS)'

test-image: ## the container image runs the tutorial under containerd, and restarts (root, mmdebstrap)
test-image: bundled-$(HOST)
	deploy/package/image.sh $(VERSION) $(HOST)
	$(SUITE) ./test/up -run TestContainerImage -up.image $(CURDIR)/dist/xebec_$(VERSION:v%=%)_image_$(HOST).tar.gz

test-clients: ## the clients compile; those for Linux and Windows set a host up, use it and upgrade it (root, openssh-server, wine, binutils-mingw-w64-x86-64)
test-clients: client-linux-$(HOST) $(CLIENTS:%=client-%)
	test/apply/wine.sh $(BIN)/wine
	$(GO) build -ldflags '$(subst =$(VERSION),=$(VERSION)-next,$(LDFLAGS))' -o bin/xebec-next ./cmd/xebec
	$(SUITE) ./test/apply -run TestClient -apply.next $(BIN)/xebec-next -apply.client $(CURDIR)/dist/linux-$(HOST)/xebec \
		-apply.windows $(CURDIR)/dist/windows-amd64/xebec.exe -apply.wine $(BIN)/wine

test-backup: ## 2,000 new seeds of backups to a faulty target
	$(SUITE) ./backup -timeout 6h -run TestFaultyTarget -backup.seeds=2000 -backup.seed=$(NEW_SEED)

test-authz: ## a million authorization decisions against a model
	$(SUITE) ./apiserver/authz -run TestDecisionsEqualModel -authz.decisions=1000000

test-controllers: ## 1,000 new seeds of the controllers under faults
	$(SUITE) ./test/cluster -timeout 6h -run 'Faults$$' -cluster.seeds=1000 -cluster.seed=$(NEW_SEED)

test-store: ## 200 random histories of the store against a model
	$(SUITE) ./store -run TestRandom -seeds=200

test-corruption: ## 10,000 damaged sectors
	$(SUITE) ./test/corruption -timeout 6h -corruption.changes=10000 -corruption.seed=$(NEW_SEED)

test-faults: ## 200 new seeds of real store processes under faults (root)
	$(SUITE) ./test/fault -timeout 6h -fault.seeds=200 -fault.seed=$(NEW_SEED) -fault.time=15s

test-stalls: ## an hour of stalling disks, without an election; takes SOAK=8h (root)
	$(SUITE) ./test/fault -timeout 0 -run TestStalls -fault.stalls=$(or $(SOAK),1h)

test-sim-soak: ## the simulator with new seeds for an hour; takes SOAK=8h
	$(SUITE) ./sim -timeout 0 -run TestSeeds -sim.seeds=0 -sim.time=$(or $(SOAK),1h) -sim.seed=$(NEW_SEED)

test-fuzz: ## every fuzzer for a minute; takes FUZZ=10m, and RUN=regexp for "package target"
	@grep -r '^func Fuzz' --include='*_test.go' . | sed 's,^\(.*\)/[^/]*:func \(Fuzz[A-Za-z0-9]*\).*,\1 \2,' | sort | grep -E '$(RUN)' | { \
		status=; while read -r package target; do \
			$(SUITE) $$package -timeout 0 -run '^$$' -fuzz "^$$target$$" -fuzztime $(or $(FUZZ),1m) && status=$${status:-0} || status=1; \
		done; exit $${status:?no fuzzer matches RUN}; }

# Other names for the above.
.PHONY: test-quick sim sim-membership mutants fuzz soak
test-quick: test-all
sim sim-membership mutants fuzz: %: test-%
fuzz: FUZZ ?= 1h
soak: test-sim-soak test-faults test-stalls test-backup test-controllers test-authz test-corruption
