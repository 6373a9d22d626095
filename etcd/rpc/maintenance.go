package rpc

import (
	"bufio"
	"cmp"
	"context"
	"crypto/sha256"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/api/v3/version"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/xebec-io/xebec/api/kv"
	"github.com/xebec-io/xebec/etcd"
	"github.com/xebec-io/xebec/etcd/dbfile"
)

// snapshotChunk is the size of a snapshot's messages. etcd uses 32 KiB, which with the other fields
// just exceeds a size class of grpc-go's client buffer pool, so that a client takes and clears 1
// MiB for each message.
const snapshotChunk = 1<<20 - 4<<10

type maintenanceService struct {
	pb.UnimplementedMaintenanceServer
	member *etcd.Member
	logger *slog.Logger
}

func (s *maintenanceService) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	st := s.member.Status()
	out := &pb.StatusResponse{
		Header:           header(s.member, st.Revision),
		Version:          version.Version,
		StorageVersion:   dbfile.StorageVersion,
		DbSize:           st.Size,
		DbSizeInUse:      st.SizeInUse,
		DbSizeQuota:      st.Quota,
		Leader:           st.Leader,
		RaftIndex:        st.Commit,
		RaftAppliedIndex: st.Applied,
		RaftTerm:         st.Term,
		IsLearner:        st.Learner,
		DowngradeInfo:    &pb.DowngradeInfo{},
	}
	if st.Leader == 0 {
		out.Errors = append(out.Errors, rpctypes.ErrNoLeader.Error())
	}
	if err := st.Disk.Err(); err != nil {
		out.Errors = append(out.Errors, err.Error())
	}
	for _, a := range s.member.Alarms() {
		out.Errors = append(out.Errors, alarm(a).String())
	}
	return out, nil
}

// Alarm lists, activates or deactivates alarms. As in etcd, an unset alarm type means all types
// when listing, and none otherwise. The response contains the alarms that were listed or affected.
func (s *maintenanceService) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	one := etcd.Alarm{Kind: etcd.AlarmKind(r.Alarm), Member: r.MemberID}
	out := &pb.AlarmResponse{}
	var err error
	switch r.Action {
	case pb.AlarmRequest_GET:
		err = s.member.Sync(ctx)
		for _, a := range s.member.Alarms() {
			if r.Alarm == pb.AlarmType_NONE || a.Kind == one.Kind {
				out.Alarms = append(out.Alarms, alarm(a))
			}
		}
	case pb.AlarmRequest_ACTIVATE:
		if r.Alarm != pb.AlarmType_NONE {
			err = s.member.RaiseAlarm(ctx, one)
			out.Alarms = []*pb.AlarmMember{alarm(one)}
		}
	case pb.AlarmRequest_DEACTIVATE:
		var stood bool
		if stood, err = s.member.DisarmAlarm(ctx, one); stood {
			out.Alarms = []*pb.AlarmMember{alarm(one)}
		}
	default:
		return nil, status.Errorf(codes.InvalidArgument, "etcdserver: unknown alarm action %v", r.Action)
	}
	if err != nil {
		return nil, statusOf(err)
	}
	out.Header = header(s.member, s.member.Revision())
	return out, nil
}

func alarm(a etcd.Alarm) *pb.AlarmMember {
	return &pb.AlarmMember{MemberID: a.Member, Alarm: pb.AlarmType(a.Kind)}
}

// Defragment does nothing, because the store reclaims space while it runs. As with MoveLeader,
// etcd's response is empty too.
func (s *maintenanceService) Defragment(context.Context, *pb.DefragmentRequest) (*pb.DefragmentResponse, error) {
	return &pb.DefragmentResponse{}, nil
}

// Hash covers the whole history, as HashKV of the newest revision does.
func (s *maintenanceService) Hash(ctx context.Context, _ *pb.HashRequest) (*pb.HashResponse, error) {
	h, err := s.member.HashKV(ctx, 0)
	if err != nil {
		return nil, statusOf(err)
	}
	return &pb.HashResponse{Header: header(s.member, s.member.Revision()), Hash: h.Hash}, nil
}

func (s *maintenanceService) HashKV(ctx context.Context, r *pb.HashKVRequest) (*pb.HashKVResponse, error) {
	h, err := s.member.HashKV(ctx, kv.Revision(r.Revision))
	if err != nil {
		return nil, statusOf(err)
	}
	if h.CompactRevision == 0 {
		h.CompactRevision = -1 // etcd's value before the first compaction
	}
	return &pb.HashKVResponse{
		Header:          header(s.member, s.member.Revision()),
		Hash:            h.Hash,
		HashRevision:    int64(h.Revision),
		CompactRevision: int64(h.CompactRevision),
	}, nil
}

// Snapshot sends the state as an etcd database file, followed by its SHA-256.
func (s *maintenanceService) Snapshot(_ *pb.SnapshotRequest, stream pb.Maintenance_SnapshotServer) error {
	begin := time.Now()
	file, err := s.member.ExportDatabase(stream.Context())
	if err != nil {
		return statusOf(err)
	}
	defer file.Close()
	// One goroutine generates the file while this one hashes and sends it.
	in, out := io.Pipe()
	var making sync.WaitGroup
	defer making.Wait()
	defer in.Close()
	making.Go(func() {
		buffer := bufio.NewWriterSize(out, snapshotChunk)
		_, err := file.WriteTo(buffer)
		out.CloseWithError(cmp.Or(err, buffer.Flush()))
	})
	hash, chunk := sha256.New(), make([]byte, snapshotChunk)
	for left := file.Bytes(); ; {
		n, err := in.Read(chunk)
		if err == io.EOF {
			break
		}
		if err != nil {
			return statusOf(err)
		}
		hash.Write(chunk[:n])
		left -= int64(n)
		// Reusing chunk is safe: all our servers have encoded the message when Send returns.
		if err := stream.Send(&pb.SnapshotResponse{RemainingBytes: uint64(max(left, 0)), Blob: chunk[:n], Version: dbfile.StorageVersion}); err != nil {
			return err
		}
	}
	s.logger.Info("store: sent a snapshot to a client", "revision", file.Revision, "bytes", file.Bytes(), "took", time.Since(begin))
	return stream.Send(&pb.SnapshotResponse{Blob: hash.Sum(nil), Version: dbfile.StorageVersion})
}

func (s *maintenanceService) MoveLeader(ctx context.Context, r *pb.MoveLeaderRequest) (*pb.MoveLeaderResponse, error) {
	if err := s.member.MoveLeader(ctx, r.TargetID); err != nil {
		return nil, statusOf(err)
	}
	return &pb.MoveLeaderResponse{}, nil
}

// Downgrade rejects every target version, because the data is not in an older etcd's format. To
// migrate to etcd, take a snapshot. No downgrade is ever in progress, and as in etcd, cancelling
// none is not an error.
func (s *maintenanceService) Downgrade(_ context.Context, r *pb.DowngradeRequest) (*pb.DowngradeResponse, error) {
	switch r.Action {
	case pb.DowngradeRequest_VALIDATE, pb.DowngradeRequest_ENABLE:
		if !isVersion(r.Version) {
			return nil, rpctypes.ErrGRPCWrongDowngradeVersionFormat
		}
		return nil, rpctypes.ErrGRPCInvalidDowngradeTargetVersion
	case pb.DowngradeRequest_CANCEL:
		return &pb.DowngradeResponse{
			Header: header(s.member, s.member.Revision()), Version: version.Cluster(dbfile.StorageVersion),
		}, nil
	default:
		return nil, status.Error(codes.Unknown, "etcdserver: unknown method")
	}
}

// isVersion accepts what etcd does: two or three numbers.
func isVersion(s string) bool {
	parts := strings.Split(s, ".")
	for _, part := range parts {
		if _, err := strconv.ParseUint(part, 10, 32); err != nil {
			return false
		}
	}
	return len(parts) == 2 || len(parts) == 3
}
