# The suite's KUBE_TEST_REPO_LIST. With it, no pod names a public registry. registry_test.go serves this one.
promoterE2eRegistry: registry.xebec.test/e2e-test-images
buildImageRegistry: registry.xebec.test/build-image
gcEtcdRegistry: registry.xebec.test
gcRegistry: registry.xebec.test
sigStorageRegistry: registry.xebec.test/sig-storage
privateRegistry: registry.xebec.test/private
dockerLibraryRegistry: registry.xebec.test/library
cloudProviderGcpRegistry: registry.xebec.test/cloud-provider-gcp
invalidRegistry: invalid.xebec.test/invalid
