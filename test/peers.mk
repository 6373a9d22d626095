# The programs that tests and benchmarks run beside Xebec, each from a module with its own go.mod.
# Go knows whether they are up to date, so make always asks it.

# The version that programs built from k8s.io/kubernetes report. They compare it with the server's.
CLIENT  ?= $(shell sed -n 's/^const Kubernetes = "\(.*\)"/\1/p' internal/release/release.go)
PEER_LDFLAGS = -s -w -X k8s.io/component-base/version.gitVersion=$(CLIENT) \
	-X k8s.io/component-base/version.gitMajor=1 -X k8s.io/component-base/version.gitMinor=$(word 2,$(subst ., ,$(CLIENT)))

peer = cd $(1) && '$(CURDIR)/deploy/go-build.sh' $@ -ldflags '$(PEER_LDFLAGS)' -o '$(CURDIR)/$@' $(2)

.PHONY: FORCE conformance-peers

bin/testrun: FORCE
	@$(call peer,.,./test/internal/testrun)

bin/etcd: FORCE
	@$(call peer,bench/peer/etcd,go.etcd.io/etcd/server/v3)

bin/etcdctl: FORCE
	@$(call peer,test/etcdctl/peer,go.etcd.io/etcd/etcdctl/v3)

bin/kube-apiserver bin/kube-controller-manager bin/kubectl bin/kubectl-convert: FORCE
	@$(call peer,test/upstream/kube-apiserver,k8s.io/kubernetes/cmd/$(@F))

bin/kube-scheduler bin/kubelet bin/kube-proxy: FORCE
	@$(call peer,test/upstream/conformance/peer,k8s.io/kubernetes/cmd/$(@F))

bin/helm: FORCE
	@$(call peer,test/upstream/conformance/peer,helm.sh/helm/v4/cmd/helm)

bin/csi-sanity: FORCE
	@$(call peer,test/upstream/csi/peer,tool)

bin/gateway/: FORCE
	@$(call peer,test/upstream/gateway,tool ./dns)

# Kubernetes' end-to-end suite, ginkgo, and the substitute images with the programs in them.
bin/conformance/: FORCE
	@$(call peer,test/upstream/conformance/peer,$$($(GO) list tool | grep -v -e kubernetes/cmd -e helm))

conformance-peers: build bin/conformance/ bin/etcd bin/helm bin/kube-controller-manager bin/kube-scheduler
	ln -f bin/etcd bin/helm bin/kube-controller-manager bin/kube-scheduler bin/conformance/
	$(GO) test -C test/upstream/conformance/peer -c -vet=off -ldflags '$(PEER_LDFLAGS)' -o $(BIN)/conformance/ k8s.io/kubernetes/test/e2e
	test/upstream/conformance/images.sh bin/conformance
