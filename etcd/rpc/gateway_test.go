package rpc_test

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/xebec-io/xebec/etcd/etcdtest"
	"github.com/xebec-io/xebec/etcd/rpc"
	"github.com/xebec-io/xebec/internal/pki"
)

// post sends JSON as curl would and returns the status code and the response.
func post(t *testing.T, m *etcdtest.Member, path, body string, header ...string) (int, string) {
	t.Helper()
	r := request(t, m, path, body, header...)
	defer r.Body.Close()
	answer, err := io.ReadAll(r.Body)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return r.StatusCode, string(answer)
}

func request(t *testing.T, m *etcdtest.Member, path, body string, header ...string) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(within(t), http.MethodPost, "http://"+m.Address+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	return resp
}

// The requests and expected responses are those of etcd's curl tests, which go through
// grpc-gateway.
func TestGateway(t *testing.T) {
	m, _ := start(t, nil)
	for _, tc := range []struct {
		path, body string
		code       int
		want       string
	}{
		{"/v3/kv/put", `{"key":"Zm9v","value":"YmFy"}`, 200, `"revision":"2"`},
		{"/v3/kv/range", `{"key":"Zm9v"}`, 200, `"kvs":[{"key":"Zm9v","create_revision":"2","mod_revision":"2","version":"1","value":"YmFy"}],"count":"1"}`},
		{"/v3/kv/txn", `{"compare":[{"target":"CREATE","key":"Zm9v","create_revision":"2"}],"success":[{"request_put":{"key":"Zm9v","value":"YmF6"}}]}`, 200, `"succeeded":true,"responses":[{"response_put":`},
		{"/v3/kv/txn", `{"compare":[{"result":0,"target":1,"key":"Zm9v","TargetUnion":null}],"success":[{"Request":{"RequestPut":{"key":"Zm9v"}}}]}`, 400, `"message":"etcdserver: key not found"`},
		{"/v3/kv/deleterange", `{"key":"Zm9v"}`, 200, `"deleted":"1"`},
		{"/v3/kv/compaction", `{"revision":"10000"}`, 400, `{"code":11,"message":"etcdserver: mvcc: required revision is a future revision"}`},
		{"/v3/lease/grant", `{"ID":"77","TTL":"60"}`, 200, `"ID":"77","TTL":"60"`},
		{"/v3/lease/keepalive", `{"ID":"77"}`, 200, `{"result":{"header":{`},
		{"/v3/lease/timetolive", `{"ID":"77"}`, 200, `"grantedTTL":"60"`},
		{"/v3/kv/lease/leases", `{}`, 200, `"leases":[{"ID":"77"}]`},
		{"/v3/lease/revoke", `{"ID":"77"}`, 200, `"revision":`},
		{"/v3/cluster/member/list", ``, 200, `"members":[{"ID":"`},
		{"/v3/maintenance/status", `{}`, 200, `"version":"3.`},
		{"/v3/maintenance/alarm", `{"action":"ACTIVATE"}`, 200, `{"header":`},
		{"/v3/maintenance/defragment", `{}`, 200, `{}`},
		{"/v3/maintenance/hashkv", `{}`, 200, `"hash_revision":`},
		{"/v3/maintenance/snapshot", `{}`, 200, `{"result":{"blob":`},
		{"/v3/maintenance/transfer-leadership", `{"targetID": 123}`, 400, `"message":"etcdserver: bad leader transferee"`},
		{"/v3/maintenance/downgrade", `{"action": 0, "version": "3.0"}`, 400, `"message":"etcdserver: invalid downgrade target version"`},
		{"/v3/maintenance/downgrade", `{"action": 0, "version": "new"}`, 400, `"message":"etcdserver: wrong downgrade target version format"`},
		{"/v3/maintenance/downgrade", `{"action": "CANCEL"}`, 200, `"version":"3.`},
		{"/v3/auth/enable", `{}`, 400, `"message":"etcdserver: root user does not exist"`},
		{"/v3/auth/status", `{}`, 200, `"revision":`},
		{"/v3/lock/lock", `{"name":"bG9jaw=="}`, 200, `"key":"bG9jay`},
		{"/v3/election/leader", `{"name":"aGVsbG8="}`, 500, `{"code":2,"message":"election: no leader"}`},
		{"/v3/election/campaign", `{"name":"aGVsbG8=","value":"djE="}`, 200, `"leader":{"name":"aGVsbG8=","key":"`},
		{"/v3/election/leader", `{"name":"aGVsbG8="}`, 200, `"value":"djE="`},
		{"/v3/election/resign", `{}`, 500, `"message":"\"leader\" field must be provided"`},
		{"/v3/kv/range", `{"key":"not base64!"}`, 400, `{"code":3,`},
		{"/v3/kv/range", `[1`, 400, `{"code":3,`},
		{"/v3/kv/nothing", `{}`, 404, `{"code":5,"message":"Not Found"}`},
	} {
		if code, answer := post(t, m, tc.path, tc.body); code != tc.code || !strings.Contains(answer, tc.want) {
			t.Errorf("%s %s:\n%d %.300s\nwant %d with %s", tc.path, tc.body, code, answer, tc.code, tc.want)
		}
	}
}

// A watch writes one line per response, and ends when the client disconnects.
func TestGatewayWatch(t *testing.T) {
	m, c := start(t, nil)
	if _, err := c.Put(within(t), "foo", "bar"); err != nil {
		t.Fatal(err)
	}
	r := request(t, m, "/v3/watch", `{"create_request":{"key":"Zm9v","start_revision":"1"}}`)
	defer r.Body.Close()
	lines := bufio.NewScanner(r.Body)
	next := func() map[string]any {
		t.Helper()
		if !lines.Scan() {
			t.Fatalf("the stream ended: %v", lines.Err())
		}
		var line struct{ Result map[string]any }
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			t.Fatalf("%s: %v", lines.Bytes(), err)
		}
		return line.Result
	}
	if first := next(); first["created"] != true {
		t.Errorf("first answer %v", first)
	}
	if events := next()["events"]; len(events.([]any)) != 1 {
		t.Errorf("events %v", events)
	}
	if _, err := c.Delete(within(t), "foo"); err != nil {
		t.Fatal(err)
	}
	if events := next()["events"].([]any); events[0].(map[string]any)["type"] != "DELETE" {
		t.Errorf("events %v", events)
	}
}

// A client sends its token in a header.
func TestGatewayAuth(t *testing.T) {
	m, _ := start(t, nil)
	for _, step := range [][2]string{
		{"/v3/auth/user/add", `{"name":"root","password":"x"}`}, {"/v3/auth/role/add", `{"name":"root"}`},
		{"/v3/auth/user/grant", `{"user":"root","role":"root"}`}, {"/v3/auth/enable", `{}`},
	} {
		if code, answer := post(t, m, step[0], step[1]); code != 200 {
			t.Fatalf("%s: %d %s", step[0], code, answer)
		}
	}
	const put = `{"key":"Zm9v","value":"YmFy"}`
	if code, answer := post(t, m, "/v3/kv/put", put); code != 400 || !strings.Contains(answer, "etcdserver: user name is empty") {
		t.Errorf("without a token: %d %s", code, answer)
	}
	var login struct{ Token string }
	_, answer := post(t, m, "/v3/auth/authenticate", `{"name":"root","password":"x"}`)
	if err := json.Unmarshal([]byte(answer), &login); err != nil {
		t.Fatalf("%s: %v", answer, err)
	}
	if code, answer := post(t, m, "/v3/kv/put", put, "Authorization", login.Token); code != 200 {
		t.Errorf("with a token: %d %s", code, answer)
	}
}

// In a DNS rebinding attack the browser names a host that is not on the list, and is rejected. With
// TLS the certificate already prevents the attack.
func TestAllowedHosts(t *testing.T) {
	m, _ := start(t, nil)
	authority, err := pki.NewAuthority("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	pair, err := authority.Issue(pki.Subject{User: "server", IPs: []net.IP{net.IPv4(127, 0, 0, 1)}}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	certificate, err := pair.TLS()
	if err != nil {
		t.Fatal(err)
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authority.Pool()}}}
	defer client.CloseIdleConnections()
	some := rpc.Config{Member: m.Member, Hosts: []string{"etcd.example.com", "localhost"}}
	plain, secured := "http://"+serve(t, some, nil), "https://"+serve(t, some, &tls.Config{Certificates: []tls.Certificate{certificate}})
	open := "http://" + serve(t, rpc.Config{Member: m.Member, Hosts: []string{"*"}}, nil)
	for _, tc := range []struct {
		url, host string
		want      int
	}{
		{plain, "etcd.example.com", http.StatusOK}, {plain, "etcd.example.com:2379", http.StatusOK}, {plain, "localhost", http.StatusOK},
		{plain, "evil.example.com", http.StatusMisdirectedRequest}, {plain, "", http.StatusMisdirectedRequest}, // "": the address itself
		{secured, "evil.example.com", http.StatusOK}, {open, "evil.example.com", http.StatusOK},
	} {
		for _, path := range []string{"/version", "/health?serializable=true"} {
			r, err := http.NewRequestWithContext(within(t), http.MethodGet, tc.url+path, nil)
			if err != nil {
				t.Fatal(err)
			}
			r.Host = tc.host
			resp, err := client.Do(r)
			if err != nil {
				t.Fatal(err)
			}
			resp.Body.Close()
			if resp.StatusCode != tc.want {
				t.Errorf("%s for host %q: %d, want %d", tc.url+path, tc.host, resp.StatusCode, tc.want)
			}
		}
	}
}
