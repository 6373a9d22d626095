package diagnose

import "strings"

// Object identifies an API object.
type Object struct {
	Group     string `json:"group,omitempty"` // empty for the core group
	Kind      string `json:"kind"`
	Namespace string `json:"namespace,omitempty"`
	Name      string `json:"name"`
}

// String returns the object as kubectl writes it, without the namespace: "deployment/web".
func (o Object) String() string { return strings.ToLower(o.Kind) + "/" + o.Name }

// Report is the answer to one question. Its text is free of control characters, but it is not
// escaped for HTML.
type Report struct {
	// Summary is one sentence: the number of problems, that the object is healthy or in progress,
	// or whether the connection is allowed.
	Summary string `json:"summary"`
	// Findings are the causes, the most fundamental first. There is none if nothing is wrong.
	Findings []Finding `json:"findings"`
	// NotChecked lists what could not be read, for lack of permission or because a request failed.
	NotChecked []string `json:"notChecked,omitempty"`
}

// Finding is one cause, with all the objects that it affects.
type Finding struct {
	// Code names the kind of cause for programs, such as "ConfigMapMissing". docs/operate/why.md lists
	// them.
	Code     string   `json:"code"`
	Severity Severity `json:"severity"`
	// Certain is false if Cause is only a symptom or a likely explanation.
	Certain  bool     `json:"certain"`
	Cause    string   `json:"cause"` // one sentence
	Evidence []string `json:"evidence,omitempty"`
	Next     string   `json:"next,omitempty"` // a shell command that shows more or opens the fix

	// Change is the one after which the problem began, if the history shows which.
	Change *Change `json:"change,omitempty"`

	// Cluster is the member of a federation that Object and Affected are in. It is empty for the
	// cluster that was asked.
	Cluster string `json:"cluster,omitempty"`
	// Object is what has to be fixed. It may not exist, and it is zero for the cluster as a whole.
	Object Object `json:"object,omitzero"`
	// Affected lists the first 20 of the AffectedCount objects that the cause keeps from working.
	Affected      []Object `json:"affected,omitempty"`
	AffectedCount int      `json:"affectedCount"`
}

// Change is a write to an object that a finding depends on.
type Change struct {
	Object   Object   `json:"object"`
	Revision int64    `json:"revision"`
	Summary  string   `json:"summary"`          // who did what and when, in one sentence
	Fields   []string `json:"fields,omitempty"` // the differences that matter
	Undo     string   `json:"undo"`             // a shell command
}

// Severity says how urgent a finding is.
type Severity string

const (
	Error   Severity = "error"   // something does not work
	Warning Severity = "warning" // it works, but is at risk or held back on purpose
)

// Connection is a connection from a pod to a pod or Service.
type Connection struct {
	From, To Object
	Port     string // number or name; may be empty if the destination has only one
	Protocol string // TCP, UDP or SCTP; if empty, that of the port, or else TCP
}
