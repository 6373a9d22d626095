package encryption

// Vault is the former name of Transformer.
//
// Deprecated: Use [Transformer].
type Vault = Transformer
