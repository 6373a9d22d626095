package diskwatch

import (
	"io/fs"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/xebec-io/xebec/internal/diskspace"
)

func TestUnmeasuredDiskIsNotReportedAsEmptyOrFull(t *testing.T) {
	m := newMetrics(prometheus.NewRegistry())
	m.record("/", diskspace.Disk{Total: diskspace.Usage{Bytes: 1 << 40}, Available: diskspace.Usage{Bytes: 7}}, nil)
	if available, full := testutil.ToFloat64(m.available), testutil.ToFloat64(m.full); available != 7 || full != 1 {
		t.Errorf("available: %v, full: %v", available, full)
	}
	m.record("/", diskspace.Disk{}, fs.ErrNotExist)
	if series, full := testutil.CollectAndCount(m.available), testutil.ToFloat64(m.full); series != 0 || full != 0 {
		t.Errorf("%d series, full: %v", series, full)
	}
}
