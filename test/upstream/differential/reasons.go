package differential

import (
	"regexp"
	"slices"
	"strings"
)

// Reason explains an accepted difference between the responses.
type Reason struct {
	Why           string
	Seldom        bool // it depends on timing, and most runs do not meet it
	request, line *regexp.Regexp
}

func because(why, request, line string) *Reason {
	return &Reason{Why: why, request: regexp.MustCompile(request), line: regexp.MustCompile(line)}
}

func seldom(r *Reason) *Reason {
	r.Seldom = true
	return r
}

// Reasons lists all known reasons for differences. Each names requests, and the lines of Compare
// that it explains for them.
var Reasons = []*Reason{
	// By design.
	because("The API server counts quotas itself; the reference runs without its controller manager.",
		`^ResourceQuota/`, `\.status\.(hard|used)|^\.metadata\.managedFields(: |.*f:status)|^\.rows\[0\]\.cells`),
	seldom(because("A quota holds once it is counted, which at the reference it never is.",
		`^quotas/a pod that does not say`, `^code: 403, not 201`)),
	because("Reviews are never stored, and get no managedFields.",
		`^(actions|reviews)/(may|whose)`, `^\.metadata\.managedFields lacks`),
	because("Every kind is stored as v1; the reference stores five in a beta version.",
		`^discovery/`, `storageVersionHash`),
	because("Columns are described by the v1 types; the reference takes the text of a beta version, or none.",
		`^(RuntimeClass|(Cluster)?RoleBinding|CertificateSigningRequest)/life/.*table`, `^\.columnDefinitions\[\d\]\.description`),
	because("A CSIStorageCapacity shows its class and capacity; the reference shows only its age.",
		`^CSIStorageCapacity/life/.*table`, `^\.columnDefinitions|cells`),

	// Stricter here.
	because("A LimitRange needs a name; the reference makes one up.",
		`^LimitRange/fields/metadata(\.name)? missing`, `^code: 422, not 201`),
	because("A new object has no resourceVersion; in a dry run the reference overlooks one that is no number.",
		`/metadata.resourceVersion added`, `^code: 500, not 201`),
	because("A volume has one source; the reference does not count a flexVolume as a second one.",
		`^PersistentVolume/.*flexVolume added`, refusal),

	// Both refuse.
	because("The reference panics, or answers 500, where this server says what is wrong.",
		`^Job/.*/spec.completions missing|^actions/bind it to nothing`, `^code: 4\d\d, not (0|500)`),
	because("A patch with another UID is a conflict, as an update is; the reference calls it invalid.",
		`^patches/a patch of the uid`, `^code: 409, not 422`),
	because("The reference reports a webhook's missing service name as a missing namespace, and the other way round.",
		`WebhookConfiguration/.*service\.name(space)? (missing|empty)`, refusal),
	because("Both refuse for the same mistake, and one adds a cause that follows from it.",
		`^Pod/.*(IPs with an empty item|spec.activeDeadlineSeconds another)|^Node/.*podCIDRs with an empty item`+
			`|^Service/updates/spec.(clusterIPs?|ipFamilies) |^StatefulSet/.*volumeClaimTemplates( added| with an empty item|.0..metadata)`+
			`|^VolumeAttachment/.*azureDisk added|^APIService/.*generated name`, refusal),
	because("Both refuse with the same code, in other words.",
		`/metadata.uid added|^(Job|ResourceSlice)/life/list by an unknown field|^IPAddress/.*generated name|/spec.attacher wrong`+
			`|^(actions|reviews)/may (nobody|she elsewhere)|^patches/.*(wrong directive|no list)`+
			`|^APIService/.*with/slash|^reads/a body with another version`, refusal+`|^\.reason has`),

	// Traces of the reference's internal types.
	because("The reference leaves a DaemonSet's template generation out of tables and partial metadata.",
		`^DaemonSet/life/.*(table|metadata)$`, `annotations has: ."deprecated`),
	because("A write that changes nothing visible is a no-op; the reference stores a new version.",
		`^PersistentVolumeClaim/repeats/.*merge patch$|^HorizontalPodAutoscaler.autoscaling.v1/.*patch the status`, `^no-op: true, not false`),
	seldom(because("Both date a signing request's condition by the second, so timing decides whether a repeated write is a no-op.",
		`^CertificateSigningRequest/.*patch the status`, `^no-op: `)),
	because("An update that completes a deletion returns the deletion's resourceVersion; the reference returns the one before.",
		`^deletion/take the finalizers away`, `^no-op: false, not true`),
	because("The reference counts a generation for a change that leaves the webhooks as they are.",
		`WebhookConfiguration/(life/full|.*caBundle missing)`, `^\.metadata\.generation: 1, not 2`),
	because("A Job that takes the labels of its template does not get those that are generated for its pods.",
		`^Job/fields/metadata.labels missing`, `^\.metadata\.labels\..* lacks`),
	because("An empty conversion webhook of a CustomResourceDefinition is kept; the reference drops it.",
		`/spec.conversion.webhook added`, `webhook has`),
	because("A selfLink is dropped; in a dry run the reference returns it.",
		`/metadata.selfLink added`, `^\.metadata\.selfLink lacks`),
}

// refusal matches a difference within a Status.
const refusal = `^\.(message|details)`

// Explain returns the reason that covers all differences in a response, or nil. A different status
// code implies a different body.
func Explain(request string, lines []string) *Reason {
	if strings.HasPrefix(lines[0], "code:") {
		lines = lines[:1]
	}
	for _, r := range Reasons {
		if r.request.MatchString(request) && !slices.ContainsFunc(lines, func(line string) bool { return !r.line.MatchString(line) }) {
			return r
		}
	}
	return nil
}
