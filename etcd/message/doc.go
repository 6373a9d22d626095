// Package message is a protobuf codec for the most frequent messages of the etcd v3 API. It
// converts directly between bytes and the types of api/kv, without reflection or the generated
// types, and with almost no allocations.
//
// Decoded requests alias the input bytes. For a malformed message, or one with unknown fields, the
// functions return false, and the caller falls back to the protobuf library. Encoded responses are
// equivalent to those of the generated types. The tests compare both directions on random messages.
package message
