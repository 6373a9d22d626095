package upkeep

// Upkeep is the former name of Controller.
//
// Deprecated: Use [Controller].
type Upkeep = Controller
