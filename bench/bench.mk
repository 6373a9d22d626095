# The benchmarks beside `make bench`. Run them on a quiet machine.

bench-api: ## the API server side by side with kube-apiserver on etcd, some 30 minutes; BENCH_FLAGS=--help lists more
bench-api: bin/etcd bin/kube-apiserver
	bin/xebec bench api --json $(BENCH_FLAGS)

bench-cluster: ## the scheduler and controllers side by side with Kubernetes', on hollow nodes; BENCH_FLAGS=--help lists more
bench-cluster: bin/etcd bin/kube-apiserver bin/kube-controller-manager bin/kube-scheduler
	bin/xebec bench cluster --json $(BENCH_FLAGS)

bench-node: ## pod starts and new Services, side by side with a stock kubelet and kube-proxy; takes PAIRS and CRUN=1 (root, nft)
bench-node: bin/kubelet bin/kube-proxy
	$(if $(CRUN),test/guest/runtimes.sh $(BIN)/runtimes crun)
	$(GO) test ./test/node -run '^$$' -bench Node -benchtime 1x -timeout 2h \
		-node.peers=$(BIN) -node.pairs=$(or $(PAIRS),5) -node.results=$(CURDIR)/bench/results $(if $(CRUN),-node.crun=$(BIN)/runtimes)

bench-pod-start: ## time until a Deployment's 100 pods are ready on two nodes (root)
	$(GO) test ./test/up -run '^$$' -bench PodStart -benchtime 5x -timeout 30m

bench-autoscaling: ## time until a new pod has metrics, and from a step in load to the new replica count (root)
	$(GO) test ./test/up -run '^$$' -bench Autoscaling -benchtime 5x

bench-volumes: ## time from a claim to a running pod, time to bind 100 claims, memory of the volume driver (root)
	$(GO) test ./test/volumes -run '^$$' -bench Volumes -benchtime 100x -timeout 1h

bench-volume-backup: ## volume backups and restores beside restic; TIMES=10 multiplies the data (root, micromamba)
	PATH="$$PATH:$$(test/conda.sh $(BIN)/conda restic)" $(GO) test ./test/volumes -run '^$$' -bench Backup -benchtime 1x -timeout 2h \
		-volumes.times=$(or $(TIMES),1) -volumes.command-limit=1h

bench-history: ## reads among a million kept changes, and their memory; two minutes
	$(GO) test ./apiserver/internal/history -run '^$$' -bench Million -timeout 1h

bench-logs: ## idle memory of the logs add-on, searches among 10 million lines, and the most expensive one; three minutes (root)
	$(GO) test ./test/logs -run '^$$' -bench Logs -benchtime 1x -timeout 1h

bench-metrics: ## memory and CPU of the metrics add-on, idle and with 50,000 series; under four minutes (root)
	$(GO) test ./test/metrics -run '^$$' -bench History -benchtime 1x

bench-dashboard: ## the list of 30,000 pods in Chromium: time to the first rows, traffic and heap; takes PODS (root, Node.js, chromium)
bench-dashboard: $(WEB)/node_modules
	$(GO) test ./test/dashboard -run '^$$' -bench . -benchtime 1x -timeout 30m -dashboard.pods=$(or $(PODS),30000)

bench-federation: ## time until a change reaches 10 members that have 1,000 objects, and the memory of their agents
	$(GO) test ./test/federation -run '^$$' -bench Propagation -benchtime 500x -timeout 1h

bench-takeover: ## time from the death of a floating address's holder until a client uses the next one (root)
	$(GO) test ./bootstrap/internal/announce -run '^$$' -bench Takeover -benchtime 20x

bench-idle: ## memory, CPU and syncs of an idle host after xebec init; three minutes (root)
	$(GO) test ./test/hosts -run '^$$' -bench IdleHost -benchtime 1x

bench-boot: ## time from the start of one host's services to Ready pods; empties the machine's page cache (root)
	$(GO) test ./test/hosts -run '^$$' -bench Boot -benchtime 5x

TRAEFIK ?= traefik
bench-ingress: ## the ingress proxy side by side with Traefik, under four minutes; takes TRAEFIK=path and QUICK=1 (root)
	XEBEC_TRAEFIK='$(TRAEFIK)' XEBEC_QUICK='$(QUICK)' $(GO) test ./addons/ingress -count=1 -v -run TestBesideTraefik
