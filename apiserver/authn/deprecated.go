package authn

// First is the former name of Union.
//
// Deprecated: Use [Union].
func First(list ...Authenticator) Authenticator { return Union(list...) }

// For is the former name of ForAudience.
//
// Deprecated: Use [ForAudience].
func For(audience string, others Authenticator) Authenticator { return ForAudience(audience, others) }
