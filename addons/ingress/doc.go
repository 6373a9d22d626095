// Package ingress is the add-on that serves Ingresses and the Gateway API with one proxy.
//
// Every proxy watches the API (internal/source), translates the objects into a route table
// (internal/translate) and serves it (internal/dataplane). Without the API, it keeps serving its last
// table.
//
// A proxy's token lies on a worker, so it can write nothing and read no Secret or ConfigMap. The
// [Controller] in each master makes the same translation, and gives the proxies what the routes use
// of those (internal/handout). One of the controllers, the leader, writes statuses and the
// LoadBalancer Services that lead to the pods (internal/publish), and obtains certificates
// (internal/issuer).
package ingress
