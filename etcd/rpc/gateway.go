package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
)

// The gateway serves the gRPC services as JSON over HTTP, for example POST /v3/kv/range with a
// RangeRequest. Paths and bodies are the same as in etcd, which uses grpc-gateway: bytes are
// base64, 64-bit integers are strings, fields have their .proto names, and unset fields are
// omitted. A response stream has one {"result": ...} per line.
//
// The gateway calls the handlers directly, including the interceptors, without a gRPC connection.

// headerPrefix marks HTTP headers that become gRPC metadata.
const headerPrefix = "Grpc-Metadata-"

// addGateway adds the gateway under /v3/, and under /v3beta/ for older clients.
func (s *Server) addGateway(mux *http.ServeMux) {
	gateway := s.overWebSocket(s.newGateway())
	mux.Handle("/v3/", gateway)
	mux.HandleFunc("/v3beta/", func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(r.Context())
		r.URL.Path = "/v3/" + strings.TrimPrefix(r.URL.Path, "/v3beta/")
		gateway.ServeHTTP(w, r)
	})
}

// newGateway returns a handler with a path for each method of each service.
func (s *Server) newGateway() http.Handler {
	handlers := map[string]http.HandlerFunc{}
	for _, service := range s.services() {
		for _, m := range service.desc.Methods {
			for _, path := range paths(service.desc.ServiceName, m.MethodName) {
				handlers[path] = func(w http.ResponseWriter, r *http.Request) { s.callUnary(w, r, service.handler, m.Handler) }
			}
		}
		for _, stream := range service.desc.Streams {
			info := &grpc.StreamServerInfo{
				FullMethod:     "/" + service.desc.ServiceName + "/" + stream.StreamName,
				IsClientStream: stream.ClientStreams, IsServerStream: stream.ServerStreams,
			}
			for _, path := range paths(service.desc.ServiceName, stream.StreamName) {
				handlers[path] = func(w http.ResponseWriter, r *http.Request) {
					s.callStream(w, r, service.handler, info, stream.Handler)
				}
			}
		}
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch handler := handlers[r.URL.Path]; {
		case handler == nil:
			writeStatus(w, status.Error(codes.NotFound, "Not Found"))
		case r.Method != http.MethodPost:
			writeStatus(w, status.Error(codes.Unimplemented, "Method Not Allowed"))
		default:
			handler(w, r)
		}
	})
}

// paths returns a method's HTTP paths from the annotations in etcd's .proto files. The lock and
// election services are not published with the others, so their paths are derived from their names.
func paths(service, method string) []string {
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(service))
	if err != nil {
		name := service[strings.LastIndexByte(service, '.')+1:]
		return []string{"/v3/" + strings.ToLower(name) + "/" + strings.ToLower(method)}
	}
	options := found.(protoreflect.ServiceDescriptor).Methods().ByName(protoreflect.Name(method)).Options()
	rule, _ := proto.GetExtension(options, annotations.E_Http).(*annotations.HttpRule)
	if rule.GetPost() == "" {
		return nil
	}
	list := []string{rule.GetPost()}
	for _, other := range rule.GetAdditionalBindings() {
		list = append(list, other.GetPost())
	}
	return list
}

// incoming converts a request's HTTP headers to gRPC metadata.
func incoming(r *http.Request) context.Context {
	md := metadata.MD{}
	for name, values := range r.Header {
		if name == "Authorization" {
			md.Append("authorization", values...)
		}
		if key, ok := strings.CutPrefix(name, headerPrefix); ok {
			md.Append(key, values...)
		}
	}
	return metadata.NewIncomingContext(r.Context(), md)
}

type unaryHandler = func(srv any, ctx context.Context, decode func(any) error, interceptor grpc.UnaryServerInterceptor) (any, error)

func (s *Server) callUnary(w http.ResponseWriter, r *http.Request, service any, handler unaryHandler) {
	body := s.newReader(w, r)
	answer, err := handler(service, incoming(r), body.only, s.interceptUnary)
	if err != nil {
		writeStatus(w, err)
		return
	}
	text, err := encodeJSON(answer)
	if err != nil {
		writeStatus(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(text) // fails only if the client is gone
}

func (s *Server) callStream(w http.ResponseWriter, r *http.Request, service any, info *grpc.StreamServerInfo, handler grpc.StreamHandler) {
	// Responses are sent while requests are still being read.
	if err := http.NewResponseController(w).EnableFullDuplex(); err != nil {
		writeStatus(w, err)
		return
	}
	// A stream may end before its body is read, and net/http would then panic when it reads the
	// next request on an HTTP/1 connection.
	if r.ProtoMajor == 1 {
		w.Header().Set("Connection", "close")
	}
	body := s.newReader(w, r)
	stream := &jsonStream{ctx: incoming(r), receive: body.next, w: w}
	if !info.IsClientStream {
		stream.receive = body.only
	}
	switch err := s.interceptStream(service, stream, info, handler); {
	case err != nil && !stream.begun:
		writeStatus(w, err)
	case err != nil:
		stream.write("error", status.Convert(err).Proto())
	case !stream.begun:
		w.WriteHeader(http.StatusOK)
	}
}

// jsonStream adapts an HTTP request to grpc.ServerStream. One goroutine may read while another
// writes.
type jsonStream struct {
	ctx     context.Context
	receive func(any) error
	w       http.ResponseWriter
	begun   bool // a response has been sent
}

func (s *jsonStream) Context() context.Context     { return s.ctx }
func (s *jsonStream) RecvMsg(m any) error          { return s.receive(m) }
func (s *jsonStream) SendMsg(m any) error          { return s.write("result", m) }
func (s *jsonStream) SetHeader(metadata.MD) error  { return nil }
func (s *jsonStream) SendHeader(metadata.MD) error { return nil }
func (s *jsonStream) SetTrailer(metadata.MD)       {}

func (s *jsonStream) write(name string, message any) error {
	text, err := encodeJSON(message)
	if err != nil {
		return err
	}
	if !s.begun {
		s.begun = true
		s.w.Header().Set("Content-Type", "application/json")
	}
	if _, err := fmt.Fprintf(s.w, "{%q:%s}\n", name, text); err != nil {
		return err
	}
	return http.NewResponseController(s.w).Flush()
}

// jsonReader reads a sequence of messages from a request body.
type jsonReader struct{ *json.Decoder }

// newReader limits the body to twice the message size, because base64 adds a third and escapes may
// double a string.
func (s *Server) newReader(w http.ResponseWriter, r *http.Request) *jsonReader {
	return &jsonReader{json.NewDecoder(http.MaxBytesReader(w, r.Body, 2*int64(s.cfg.Member.MaxRequestBytes()+overhead)))}
}

func (r *jsonReader) next(to any) error {
	var text json.RawMessage
	err := r.Decode(&text)
	if errors.Is(err, io.EOF) {
		return io.EOF
	}
	if err == nil {
		err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(text, messageOf(to))
	}
	if err != nil {
		return status.Error(codes.InvalidArgument, err.Error())
	}
	return nil
}

// only reads a body that is a single message. An empty body is a message with no fields set.
func (r *jsonReader) only(to any) error {
	if err := r.next(to); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

func encodeJSON(message any) ([]byte, error) {
	text, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(messageOf(message))
	if err != nil {
		return nil, status.Error(codes.Internal, err.Error())
	}
	// protojson deliberately inserts random whitespace, so remove it.
	var out bytes.Buffer
	err = json.Compact(&out, text)
	return out.Bytes(), err
}

func messageOf(m any) proto.Message {
	if encoded, ok := m.(*eventsResponse); ok {
		return encoded.message()
	}
	if old, ok := m.(protoadapt.MessageV1); ok {
		return protoadapt.MessageV2Of(old)
	}
	return m.(proto.Message)
}

// writeStatus writes an error as grpc-gateway does.
func writeStatus(w http.ResponseWriter, err error) {
	s := status.Convert(err)
	text, encodeErr := encodeJSON(s.Proto())
	if encodeErr != nil {
		http.Error(w, encodeErr.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(httpCode(s.Code()))
	_, _ = w.Write(text) // fails only if the client is gone
}

// httpCode is the mapping that google/rpc/code.proto recommends.
func httpCode(c codes.Code) int {
	switch c {
	case codes.OK:
		return http.StatusOK
	case codes.Canceled:
		return 499 // the client closed the request
	case codes.InvalidArgument, codes.FailedPrecondition, codes.OutOfRange:
		return http.StatusBadRequest
	case codes.DeadlineExceeded:
		return http.StatusGatewayTimeout
	case codes.NotFound:
		return http.StatusNotFound
	case codes.AlreadyExists, codes.Aborted:
		return http.StatusConflict
	case codes.PermissionDenied:
		return http.StatusForbidden
	case codes.Unauthenticated:
		return http.StatusUnauthorized
	case codes.ResourceExhausted:
		return http.StatusTooManyRequests
	case codes.Unimplemented:
		return http.StatusNotImplemented
	case codes.Unavailable:
		return http.StatusServiceUnavailable
	default:
		return http.StatusInternalServerError
	}
}
