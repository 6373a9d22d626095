metadata: {name: $NAMESPACE-smallest}
---
metadata: {name: $NAMESPACE-full}
anything: {goes: [here]}
