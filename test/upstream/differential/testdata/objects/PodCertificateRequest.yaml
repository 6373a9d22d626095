metadata: {name: full, labels: {app: web}}
spec:
  signerName: example.com/signer
  podName: web
  podUID: a
  serviceAccountName: default
  serviceAccountUID: b
  nodeName: north
  nodeUID: c
  maxExpirationSeconds: 7200
  unverifiedUserAnnotations: {example.com/a: b}
  stubPKCS10Request: MIGOMEICAQAwDzENMAsGA1UEAwwEYW5uYTAqMAUGAytlcAMhAGV70mLV28YdxBOC5n6P+C2iF+9RpAs1f+ac/WTuiz6ooAAwBQYDK2VwA0EAhZOVYIoOJmKpo+qmV+US/xpqNGvhBz+hWakBdbaGAIRFLTVvzM3B0eDcZKPcIV7qv+Hyzk1rOAfOKPeelUftBA==
status: {conditions: [{type: Denied, status: "True", reason: Because, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}
