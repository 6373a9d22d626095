package expression

// Sees is the former name of Variables.
//
// Deprecated: Use [Variables].
type Sees = Variables

// Change is the former name of Activation.
//
// Deprecated: Use [Activation].
type Change = Activation
