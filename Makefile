# `make` lists the targets. Everything is built from this checkout and published Go modules; root is needed where containers run.

GO      ?= go
VERSION ?= $(shell sed -n 's/^var Version = "\(.*\)"/\1/p' internal/release/release.go)
LDFLAGS  = -s -w -X github.com/xebec-io/xebec/internal/release.Version=$(VERSION)

# `make install` puts the program into $(DESTDIR)$(PREFIX)/bin.
PREFIX  ?= /usr/local
# `make dist` builds these architectures. All but the host's need a C cross compiler, for runc.
ARCHS   ?= amd64 arm64
# It also builds these clients, which need no C compiler.
CLIENTS ?= darwin-amd64 darwin-arm64 windows-amd64
HOST    := $(shell $(GO) env GOHOSTARCH)

# Only starting and stopping a cluster needs root. The user's kubeconfig and proxy settings pass through sudo.
SUDO    ?= $(if $(filter 0,$(shell id -u)),,sudo --preserve-env=KUBECONFIG,HTTP_PROXY,HTTPS_PROXY,NO_PROXY,http_proxy,https_proxy,no_proxy)

export GO
# The program is static: it is its own container image. Only the race detector needs C.
export CGO_ENABLED = 0
# What is built does not depend on the state of the repository, its owner or its path. Every program
# is linked without debug information, so the compiler need not write any.
export GOFLAGS := $(GOFLAGS) -buildvcs=false -trimpath -gcflags=all=-dwarf=false

BIN = $(CURDIR)/bin
WEB = addons/dashboard/web
export XEBEC_PROGRAM = $(BIN)/xebec

# targets returns the targets with a description in the given files, and describe prints them.
targets  = $(shell sed -n 's/^\([a-z0-9-]*\): [^a-z ]\{2\} .*/\1/p' $(1))
describe = sed -n 's/^\([a-z0-9-]*\): [^a-z ]\{2\} /\1\t/p' $(1) | expand -t $(2)

# Suites and benchmarks need the machine to themselves, and Go uses all cores anyway.
.NOTPARALLEL:
.PHONY: help runtime dashboard $(call targets,Makefile)

help:
	@$(call describe,Makefile,10)

build: ## bin/xebec, and the container runtime that it starts on nodes
build: runtime
	deploy/go-build.sh xebec -ldflags '$(LDFLAGS)' -o bin/xebec ./cmd/xebec

runtime:
	deploy/runtime/build.sh

up: ## a cluster on this machine: 3 masters, 2 nodes, an example; uses sudo to start; UP_FLAGS=--help lists more
up: build
	$(SUDO) bin/xebec up $(UP_FLAGS)

down: ## delete that cluster and all its data; takes DOWN_FLAGS
	$(SUDO) bin/xebec down $(DOWN_FLAGS)

# Tests of real clusters and networks mostly wait. So they start first, and more packages run than there are cores.
ALL_PACKAGES = ./test/hosts ./test/volumes ./test/... ./network ./etcd ./etcd/rpc ./addons/metrics/... ./...
JOBS     ?= $(shell expr $$(nproc) + 2)
TEST_ARGS = -toolexec 'env GOGC=400' -vet=off -ldflags='-s -w' -timeout 30m -p $(JOBS) $(if $(LONG),,-short) $(TEST_FLAGS) $(or $(PACKAGES),$(ALL_PACKAGES))
# The race detector needs cgo, with which Pebble would take a zstd in C instead of the program's.
RACE_ARGS = -race -tags pebblegozstd

test: ## all but the long tests; those with containers need root; takes RACE=1, LONG=1, PACKAGES and TEST_FLAGS
test: build bin/testrun
	@$(if $(RACE),CGO_ENABLED=1 GORACE=atexit_sleep_ms=0) bin/testrun test $(if $(RACE),$(RACE_ARGS)) $(TEST_ARGS)

# The build tags of tests.
TAGS = compat,conformance,csi,differential,guest,kubectl,scheduler

check: ## format, vet, staticcheck, import floors, the manual, compatibility with the releases, and that generated files are fresh (Node.js)
check: build $(WEB)/node_modules
	cd $(WEB) && npm run --silent check
	@unformatted=$$(gofmt -l $$(find . -name '*.go')); test -z "$$unformatted" || { echo "gofmt wants to change:"; echo "$$unformatted"; exit 1; }
	$(GO) vet -tags $(TAGS) ./...
	$(GO) tool staticcheck -tags $(TAGS) ./...
	lint=$$($(GO) tool -n staticcheck) && cd deploy/package && $(GO) vet ./... && "$$lint" ./... && $(GO) test ./...
	$(GO) build -tags client -o /dev/null ./cmd/xebec
	$(GO) test -vet=off ./internal/floors ./test/manual
	$(GO) test -vet=off -tags compat -count=1 -timeout 1h -run TestSource ./test/compat
	$(GO) test -vet=off -run 'TestReleasedCommands|TestCommandReference|TestCommandsOfManual|TestDescriptionForClients' ./cmd/xebec
	@before=$$(git diff | sha256sum); $(GO) generate ./... && test "$$before" = "$$(git diff | sha256sum)" || { echo "make generate changed files: commit them"; exit 1; }

COVER = -covermode=atomic -coverpkg=./...

cover: ## statement coverage of make test by package, including what the built program executes
cover: runtime bin/testrun
	@deploy/go-build.sh xebec-cover $(COVER) -tags cover -ldflags '$(LDFLAGS)' -o bin/xebec-cover ./cmd/xebec
	@XEBEC_PROGRAM='$(BIN)/xebec-cover' bin/testrun cover bin/cover $(COVER) $(TEST_ARGS)

qualify: ## every long and outside suite on one build, into docs/qualification.md; takes SUITES and AGAIN=1 (root)
qualify: build bin/testrun
	$(foreach v,$(SUITE_OPTIONS),$(if $($(v)),$(error $(v) is set, but make qualify runs only whole suites: unset it)))
	test/install.sh qualify
	@DASHBOARD=1 exec bin/testrun qualify -build 'bin/xebec dist/runtime/.inputs' -dir bin/qualify -page docs/qualification.md \
		-only '$(SUITES)' $(if $(AGAIN),-again) $(ALL_SUITES)

bench: ## the store side by side with etcd, about an hour; BENCH_FLAGS=--quick tries it out, --help lists more
bench: build bin/etcd
	bin/xebec bench --json $(BENCH_FLAGS)

suites: ## list the other targets: test-NAME, upstream-NAME and bench-NAME
	@$(call describe,test/suites.mk test/upstream/suites.mk bench/bench.mk,28)

generate: ## files that are made from others: the dashboard's bundle, the references in docs (Node.js)
generate: dashboard
	$(GO) generate ./...
	$(GO) test ./cmd/xebec -run 'TestCommandReference|TestDescriptionForClients' -rewrite-docs
	$(GO) test ./test/compat -tags compat -timeout 1h -run TestSource/reference -rewrite-docs

# The dashboard's bundle is committed, so building needs no Node.js.
dashboard: $(WEB)/node_modules
	cd $(WEB) && npm run --silent format && npm run --silent build

$(WEB)/node_modules: $(WEB)/package-lock.json
	cd $(WEB) && npm ci --no-audit --no-fund --fetch-retries 5
	touch $@

install: ## one file with the container runtime inside, into /usr/local/bin; takes PREFIX and DESTDIR
install: bundled-$(HOST)
	@dir='$(DESTDIR)$(PREFIX)/bin'; mkdir -p "$$dir" 2>/dev/null; if [ -w "$$dir" ]; then sudo=; else sudo='$(SUDO)'; fi; \
		$$sudo install -v -D -m 755 dist/$(HOST)/xebec "$$dir/xebec"

dist: ## a .deb, an .rpm, a tar archive, an SBOM and an image for each of ARCHS, and an archive for each of CLIENTS, in dist/ (mmdebstrap, zip)
dist: $(ARCHS:%=bundled-%) $(CLIENTS:%=client-%)
	rm -f dist/xebec dist/xebec_*
	$(if $(filter $(HOST),$(ARCHS)),cp dist/$(HOST)/xebec dist/xebec)
	for arch in $(ARCHS); do deploy/package/build.sh $(VERSION) $$arch && deploy/package/image.sh $(VERSION) $$arch || exit 1; done
	for client in $(CLIENTS); do deploy/package/client.sh $(VERSION) $$client || exit 1; done
	cd dist && sha256sum xebec_* >SHA256SUMS && du -h xebec_*

# bundled-ARCH builds dist/ARCH/xebec, which carries the container runtime.
bundled-%: RUNTIME = $(if $(filter $(HOST),$*),dist/runtime,dist/$*/runtime)
bundled-%: ARCHIVE = internal/oci/bundle/runtime-$*.tar.zst
bundled-%:
	GOARCH=$* deploy/runtime/build.sh $(RUNTIME)
	test $(ARCHIVE) -nt $(RUNTIME)/.inputs || $(GO) run ./internal/oci/bundle/pack $(RUNTIME) $(ARCHIVE)
	GOARCH=$* deploy/go-build.sh xebec -tags bundle -ldflags '$(LDFLAGS)' -o dist/$*/xebec ./cmd/xebec

# client-OS-ARCH builds the program for workstations into dist/OS-ARCH/. The tag matters only for Linux.
client-%:
	GOOS=$(word 1,$(subst -, ,$*)) GOARCH=$(word 2,$(subst -, ,$*)) \
		deploy/go-build.sh 'xebec for $*' -tags client -ldflags '$(LDFLAGS)' -o dist/$*/ ./cmd/xebec

include test/peers.mk test/suites.mk test/upstream/suites.mk bench/bench.mk

ALL_SUITES := $(call targets,test/suites.mk test/upstream/suites.mk)
BENCHMARKS := $(call targets,bench/bench.mk)
.PHONY: $(ALL_SUITES) $(BENCHMARKS)
$(ALL_SUITES): build bin/testrun
$(BENCHMARKS): build
