# Each step is applied to both clusters. What they hold is compared when both have settled.
# A request to a collection creates its object. One to a name is a merge patch or, without an object,
# a deletion.
- name: create
  requests:
  - path: apps/v1/deployments
    object:
      metadata: {name: web, annotations: {kubernetes.io/change-cause: first, team: shop}}
      spec:
        replicas: 2
        strategy: {rollingUpdate: {maxSurge: 2, maxUnavailable: 0}}
        selector: {matchLabels: {app: web}}
        template:
          metadata: {labels: {app: web}}
          spec: &pod {containers: [{name: c, image: "example:1", ports: [{name: http, containerPort: 80}]}]}
  - path: apps/v1/statefulsets
    object:
      metadata: {name: db, annotations: {kubernetes.io/change-cause: first}}
      spec:
        replicas: 2
        serviceName: db
        selector: {matchLabels: {app: db}}
        template: {metadata: {labels: {app: db}}, spec: *pod}
        volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
  - path: apps/v1/daemonsets
    object:
      metadata: {name: agent, annotations: {kubernetes.io/change-cause: first}}
      spec: {selector: {matchLabels: {app: agent}}, template: {metadata: {labels: {app: agent}}, spec: *pod}}
  - path: v1/replicationcontrollers
    object:
      metadata: {name: old}
      spec: {replicas: 2, template: {metadata: {labels: {app: old}}, spec: *pod}}
  - path: batch/v1/jobs
    object:
      metadata: {name: once}
      spec: &job {completions: 2, completionMode: Indexed, template: {spec: {restartPolicy: Never, containers: [{name: c, image: example}]}}}
  - path: batch/v1/jobs
    object:
      metadata: {name: later}
      spec: {<<: *job, suspend: true}
  - path: batch/v1/cronjobs
    object:
      metadata: {name: paused}
      spec: {schedule: "* * * * *", suspend: true, jobTemplate: {spec: *job}}
  - path: v1/services
    object:
      metadata: {name: web, labels: {team: shop}}
      spec: {selector: {app: web}, ports: [{port: 80, targetPort: http}]}
  - path: v1/services
    object:
      metadata: {name: db}
      spec: {clusterIP: None, selector: {app: db}, ports: [{port: 80}]}
  - path: policy/v1/poddisruptionbudgets
    object:
      metadata: {name: web}
      spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}
- name: update
  requests:
  - path: apps/v1/deployments/web
    object: &second
      metadata: {annotations: {kubernetes.io/change-cause: second}}
      spec: {template: {metadata: {annotations: {release: second}}}}
  - {path: apps/v1/statefulsets/db, object: *second}
  - {path: apps/v1/daemonsets/agent, object: *second}
  - {path: v1/replicationcontrollers/old, object: {spec: {replicas: 1}}}
  - {path: batch/v1/jobs/later, object: {spec: {suspend: false}}}
- name: roll back
  requests:
  - path: apps/v1/deployments/web
    object: &first
      spec: {template: {metadata: {annotations: null}}}
  - {path: apps/v1/statefulsets/db, object: *first}
  - {path: apps/v1/daemonsets/agent, object: *first}
- name: delete
  requests:
  - {path: "apps/v1/deployments/web?propagationPolicy=Foreground"}
  - {path: "apps/v1/statefulsets/db?propagationPolicy=Background"}
  - {path: "apps/v1/daemonsets/agent?propagationPolicy=Orphan"}
  - {path: v1/replicationcontrollers/old}
  - {path: batch/v1/jobs/once}
  - {path: v1/services/db}
