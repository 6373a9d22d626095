// Package csi runs csi-sanity, the CSI project's test suite for drivers, on the built-in driver.
package csi
