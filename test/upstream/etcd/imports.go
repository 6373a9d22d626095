//go:build tools

package main

// The packages that the upstream tests import, listed so that go.mod keeps their modules.
import (
	_ "github.com/golang-jwt/jwt/v5"
	_ "github.com/google/go-cmp/cmp"
	_ "go.etcd.io/etcd/tests/v3/framework"
	_ "go.etcd.io/etcd/tests/v3/robustness/failpoint"
	_ "google.golang.org/protobuf/testing/protocmp"
)
