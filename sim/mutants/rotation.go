package main

// rotationMutants break the guards that keep `xebec rotate` from locking out a client or losing data.
var rotationMutants = []mutant{
	{
		name: "a node that does not respond counts as rotated",
		file: "internal/apis/rotation/nodes.go",
		old:  "if len(failed) > 0 {",
		new:  "if len(failed) == total {",
		by:   test("internal/apis/rotation", "TestTranscript"),
	},
	{
		name: "a CA without a cross-certificate signs before the nodes trust it",
		file: "internal/apis/rotation/run.go",
		old:  "if announces && err == nil {",
		new:  "if announces && err == nil && starts {",
		by:   test("internal/apis/rotation", "TestTranscript"),
	},
	{
		name: "the old key is dropped while a client uses it",
		file: "internal/apis/rotation/run.go",
		old:  "return age >= r.QuietPeriod",
		new:  "return age >= 0",
		by:   test("internal/apis/rotation", "TestTranscript"),
	},
	{
		name: "the old key is dropped while Secrets hold its tokens",
		file: "internal/apis/rotation/tokens.go",
		old:  "if len(names) > 0 {",
		new:  "if len(names) > 1 {",
		by:   test("internal/apis/rotation", "TestTranscript"),
	},
	{
		name: "the old encryption key is dropped after a failed rewrite",
		file: "bootstrap/master/rotation.go",
		old:  "err != nil || status.More {",
		new:  "status.More {",
		by:   test("bootstrap/master", "TestValuesStayReadableAfterAnyFailedCall"),
	},
	{
		name: "a master that missed a generation of the keys is left behind",
		file: "bootstrap/master/rotation.go",
		old:  "err = m.distributeKeys(ctx, masters, secrets)",
		new:  "err = nil",
		by:   test("bootstrap/master", "TestValuesStayReadableAfterAnyFailedCall"),
	},
	{
		name: "a master that does not respond counts as having the new keys",
		file: "bootstrap/master/rotation.go",
		old:  "err = m.callPeer(ctx, peer, http.MethodPut",
		new:  "_ = m.callPeer(ctx, peer, http.MethodPut",
		by:   test("bootstrap/master", "TestValuesStayReadableAfterAnyFailedCall"),
	},
	{
		name: "join tokens outlive the CA that they pin",
		file: "bootstrap/master/rotation.go",
		old:  "err = enroll.RevokeAllTokens(ctx, k)",
		new:  "_, err = enroll.ListTokens(ctx, k)",
		by:   test("bootstrap/master", "TestCAsAreReplacedAfterAnyFailedCall"),
	},
}
