metadata: {name: $NAMESPACE-full, labels: {app: web}}
spec:
  type: Limited
  limited:
    nominalConcurrencyShares: 5
    lendablePercent: 10
    borrowingLimitPercent: 20
    limitResponse: {type: Queue, queuing: {queues: 16, handSize: 4, queueLengthLimit: 10}}
status: {conditions: [{type: Fine, status: "True", reason: Because, message: m, lastTransitionTime: "2020-01-01T00:00:00Z"}]}
