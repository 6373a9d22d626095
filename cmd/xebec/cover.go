//go:build cover

package main

import _ "github.com/xebec-io/xebec/internal/coverdump" // for `make cover`
