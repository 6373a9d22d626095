apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: manifestsets.manifests.xebec.io
spec:
  group: manifests.xebec.io
  scope: Cluster
  names: {kind: ManifestSet, plural: manifestsets}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Ready, type: boolean, jsonPath: .status.ready}
    - {name: Waiting, type: string, jsonPath: ".status.waiting[0]"}
    - {name: Problem, type: string, jsonPath: ".status.problems[0]"}
    - {name: Held, type: string, jsonPath: ".status.held[0]"}
    schema:
      openAPIV3Schema:
        description: The manifests of the cluster file, or of one master's folder. Xebec writes it.
        type: object
        properties:
          spec:
            type: object
            properties:
              pruneAfter: {type: string, format: date-time}
              parts:
                type: object
                additionalProperties:
                  type: object
                  required: [digest, chunks]
                  properties:
                    digest: {type: string, pattern: "^[0-9a-f]{64}$"}
                    chunks: {type: integer, minimum: 1, maximum: 100}
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
