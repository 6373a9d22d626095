package definition

// Keeper is the former name of Controller.
//
// Deprecated: Use [Controller].
type Keeper = Controller
