package federationapi

// The reasons of Problems that pass by themselves.
const (
	Progressing = "Progressing"
	Waiting     = "WaitingForRollout"
	Removing    = "Removing"
)

// Passes reports whether the problem is a step of a change that is under way.
func (p *Problem) Passes() bool {
	return p.Reason == Progressing || p.Reason == Waiting || p.Reason == Removing
}
