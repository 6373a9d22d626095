apiVersion: compat.test/v1
kind: Boat
metadata: {name: first, labels: {kept: "yes"}}
spec: {masts: 3}
