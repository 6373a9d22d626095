package gatewaycrd

// experimental has the fields that only the experimental channel has.
var experimental = []string{"defaultScope", "useDefaultGateways", "retry", "sessionPersistence", "externalAuth"}

// required has the fields that are required in spite of omitempty.
var required = []string{
	"GRPCRoute.spec", "RouteParentStatus.conditions", "TLSRouteSpec.hostnames", "TLSRouteSpec.rules", "TLSRouteRule.backendRefs",
	"TCPRouteSpec.rules", "TCPRouteRule.backendRefs", "UDPRouteSpec.rules", "UDPRouteRule.backendRefs",
	"BackendTLSPolicy.spec", "BackendTLSPolicySpec.targetRefs", "PolicyAncestorStatus.conditions",
	"ListenerSet.spec", "ListenerSetSpec.listeners", "ListenerSetSpec.parentRef", "ListenerEntry.name", "ListenerEntry.port",
	"ListenerEntry.protocol", "ListenerEntryStatus.name", "ListenerEntryStatus.conditions",
}

const (
	label     = `[a-z0-9]([a-z0-9-]*[a-z0-9])?`
	subdomain = label + `(\.` + label + `)*`
	token     = "[0-9A-Za-z!#$%&'*+.^_`|~-]+"

	apiGroup = `"gateway.networking.k8s.io"`
	accepted = `{"type": "Accepted", ` + pending
	pending  = `"status": "Unknown", "reason": "Pending", "message": "Waiting for controller", "lastTransitionTime": "1970-01-01T00:00:00Z"}`
	waiting  = `[` + accepted + `, {"type": "Programmed", ` + pending + `]`
	anyPath  = `{"type": "PathPrefix", "value": "/"}`
)

// rules are applied in this order: by type name, by ".field" in any type, and by "Type.field".
var rules = map[string][]rule{
	"Hostname":          {text(253, `(\*\.)?`+subdomain)},
	"PreciseHostname":   {text(253, subdomain)},
	"SectionName":       {text(253, subdomain)},
	"Namespace":         {text(63, label)},
	"Group":             {text(253, "|"+subdomain)},
	"Kind":              {text(63, `[A-Za-z][A-Za-z0-9-]*`)},
	"ObjectName":        {text(253, ".+")},
	"GatewayController": {text(253, subdomain+"/.+")},
	"HTTPHeaderName":    {text(256, token)},
	"GRPCHeaderName":    {text(256, token)},
	"CORSOrigin":        {text(253, `\*|https?://[A-Za-z0-9*.-]+(:[0-9]{1,5})?`)},
	"Duration":          {text(32, `([0-9]{1,5}(ms|s|m|h)){1,4}`)},
	"LabelValue":        {text(63, `|[A-Za-z0-9]([A-Za-z0-9_.-]*[A-Za-z0-9])?`)},
	"AnnotationValue":   {text(4096, "")},
	"AddressType":       {text(253, ""), byDefault(`"IPAddress"`)},

	"ConditionStatus":             {oneOf("True", "False", "Unknown")},
	"TLSModeType":                 {oneOf("Terminate", "Passthrough"), byDefault(`"Terminate"`)},
	"FrontendValidationModeType":  {oneOf("AllowValidOnly", "AllowInsecureFallback"), byDefault(`"AllowValidOnly"`)},
	"PathMatchType":               {oneOf("Exact", "PathPrefix", "RegularExpression"), byDefault(`"PathPrefix"`)},
	"HeaderMatchType":             exactOrPattern,
	"QueryParamMatchType":         exactOrPattern,
	"GRPCMethodMatchType":         exactOrPattern,
	"GRPCHeaderMatchType":         exactOrPattern,
	"HTTPMethod":                  {oneOf(methods...)},
	"HTTPMethodWithWildcard":      {oneOf(append(methods, "*")...)},
	"HTTPPathModifierType":        {oneOf("ReplaceFullPath", "ReplacePrefixMatch")},
	"HTTPRouteFilterType":         {oneOf(append(commonFilters, "RequestRedirect", "URLRewrite", "CORS")...)},
	"GRPCRouteFilterType":         {oneOf(commonFilters...)},
	"SubjectAltNameType":          {oneOf("Hostname", "URI")},
	"WellKnownCACertificatesType": {text(253, "")},

	".port":        {between(1, 65535)},
	".value":       {text(4096, "")},
	".conditions":  {keyed("type")},
	".listeners":   {items(0, 64), keyed("name")},
	".parentRefs":  {items(0, 32)},
	".hostnames":   {items(0, 16)},
	".rules":       {items(0, 16)},
	".matches":     {items(0, 64)},
	".filters":     {items(0, 16)},
	".backendRefs": {items(0, 16)},
	".headers":     {items(0, 16), keyed("name")},
	".queryParams": {items(0, 16), keyed("name")},
	".set":         {items(0, 16), keyed("name")},
	".add":         {items(0, 16), keyed("name")},

	"GatewayClass.status":           {byDefault(`{"conditions": [` + accepted + `]}`)},
	"GatewayClassStatus.conditions": {byDefault(`[` + accepted + `]`)},
	"Gateway.status":                {byDefault(`{"conditions": ` + waiting + `}`)},
	"GatewayStatus.conditions":      {byDefault(waiting)},
	"ListenerSet.status":            {byDefault(`{"conditions": ` + waiting + `}`)},
	"ListenerSetStatus.conditions":  {byDefault(waiting)},

	"GatewaySpec.listeners":       {items(1, 64)},
	"GatewaySpec.addresses":       {items(0, 16)},
	"ListenerSetSpec.listeners":   {items(1, 64)},
	"Listener.allowedRoutes":      {byDefault(`{"namespaces": {"from": "Same"}}`)},
	"ListenerEntry.allowedRoutes": {byDefault(`{"namespaces": {"from": "Same"}}`)},
	"AllowedRoutes.namespaces":    {byDefault(`{"from": "Same"}`)},
	"RouteNamespaces.from":        {oneOf("All", "Selector", "Same"), byDefault(`"Same"`)},
	"AllowedListeners.namespaces": {byDefault(`{"from": "None"}`)},
	"ListenerNamespaces.from":     {oneOf("All", "Selector", "Same", "None"), byDefault(`"None"`)},

	"RouteGroupKind.group":         {byDefault(apiGroup)},
	"ParentReference.group":        {byDefault(apiGroup)},
	"ParentReference.kind":         {byDefault(`"Gateway"`)},
	"ParentGatewayReference.group": {byDefault(apiGroup)},
	"ParentGatewayReference.kind":  {byDefault(`"Gateway"`)},
	"SecretObjectReference.group":  {byDefault(`""`)},
	"SecretObjectReference.kind":   {byDefault(`"Secret"`)},
	"BackendObjectReference.group": {byDefault(`""`)},
	"BackendObjectReference.kind":  {byDefault(`"Service"`)},
	"BackendRef.weight":            {between(0, 1000000), byDefault("1")},

	"HTTPRouteSpec.rules":                  {byDefault(`[{"matches": [{"path": ` + anyPath + `}]}]`)},
	"HTTPRouteRule.matches":                {byDefault(`[{"path": ` + anyPath + `}]`)},
	"HTTPRouteMatch.path":                  {byDefault(anyPath)},
	"HTTPPathMatch.value":                  {text(1024, ""), byDefault(`"/"`)},
	"HTTPRequestRedirectFilter.scheme":     {oneOf("http", "https")},
	"HTTPRequestRedirectFilter.statusCode": {oneOf(301, 302, 303, 307, 308), byDefault("302")},
	"HTTPRequestMirrorFilter.percent":      {between(0, 100)},
	"Fraction.denominator":                 {between(1, 1<<31-1), byDefault("100")},
	"HTTPCORSFilter.maxAge":                {between(1, 1<<31-1), byDefault("5")},
	"TLSRouteSpec.hostnames":               {items(1, 1024)},
}

var (
	exactOrPattern = []rule{oneOf("Exact", "RegularExpression"), byDefault(`"Exact"`)}
	methods        = []any{"GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"}
	commonFilters  = []any{"RequestHeaderModifier", "ResponseHeaderModifier", "RequestMirror", "ExtensionRef"}
)
