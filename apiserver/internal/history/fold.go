package history

import (
	"slices"
	"time"

	"github.com/xebec-io/xebec/internal/apis/historyapi"
)

// consequenceWindow is how long after a change controllers are taken to act on it.
const consequenceWindow = 10 * time.Minute

// fold takes changes in revision order. It puts each automatic one under the latest change that a
// person made to the same object or, step by step, to its owner; or under the creation or deletion of
// its namespace or definition.
func fold(changes []historyapi.Change) []historyapi.Change {
	type name struct{ namespace, object string }
	people, others := []historyapi.Change{}, []historyapi.Change{}
	causes := map[name]int{} // indexes of people
	for _, c := range changes {
		self := name{c.Object.Namespace, c.Object.String()}
		if !c.Automatic {
			causes[self], people = len(people), append(people, c)
			continue
		}
		cause := -1
		for _, related := range []name{self, {self.namespace, c.Owner}, {"", c.Owner}} {
			if i, ok := causes[related]; ok {
				cause = max(cause, i)
			}
		}
		for _, container := range []string{"namespace/" + self.namespace, "customresourcedefinition/" + c.Object.GroupResource().String()} {
			if i, ok := causes[name{"", container}]; ok && accompanies(c, people[i]) {
				cause = max(cause, i)
			}
		}
		if cause < 0 || c.Time.Sub(people[cause].Time) > consequenceWindow {
			others = append(others, c)
			continue
		}
		causes[self], people[cause].Consequences = cause, append(people[cause].Consequences, c)
	}
	slices.Reverse(people)
	slices.Reverse(others)
	return append(people, others...)
}

// accompanies reports whether an object was deleted with its container, or is one of those that every
// new namespace gets.
func accompanies(c, container historyapi.Change) bool {
	standard := c.Object.String() == "serviceaccount/default" || c.Object.String() == "configmap/kube-root-ca.crt"
	return c.Verb == container.Verb && (c.Verb == historyapi.Deleted || c.Verb == historyapi.Created && standard)
}
