apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: volumebackups.volumes.xebec.io
spec:
  group: volumes.xebec.io
  scope: Namespaced
  names: {kind: VolumeBackup, plural: volumebackups}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Claim, type: string, jsonPath: .spec.claim}
    - {name: Phase, type: string, jsonPath: .status.phase}
    - {name: Consistency, type: string, jsonPath: .status.backup.consistency}
    - {name: Taken, type: date, jsonPath: .status.backup.time}
    - {name: Message, type: string, jsonPath: .status.message}
    schema:
      openAPIV3Schema:
        description: A backup of a claim. Deleting it leaves the data on the backup target.
        type: object
        required: [spec]
        properties:
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
          spec:
            type: object
            x-kubernetes-validations:
            - {rule: self == oldSelf, message: "the spec is immutable: create another object"}
            - {rule: has(self.claim) != has(self.id), message: give either claim or id}
            properties:
              claim: {type: string, maxLength: 253, pattern: "^[a-z0-9][a-z0-9.-]*$", description: The claim to back up.}
              id: {type: string, minLength: 1, maxLength: 100, description: A backup that is on the target already.}
              scheduled: {type: boolean, description: Puts the backup under the claim's retention.}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: volumemoves.volumes.xebec.io
spec:
  group: volumes.xebec.io
  scope: Namespaced
  names: {kind: VolumeMove, plural: volumemoves}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Claim, type: string, jsonPath: .spec.claim}
    - {name: Phase, type: string, jsonPath: .status.phase}
    - {name: Age, type: date, jsonPath: .metadata.creationTimestamp}
    - {name: Message, type: string, jsonPath: .status.message}
    schema:
      openAPIV3Schema:
        description: Gives a claim another volume. Deleting it cancels the move.
        type: object
        required: [spec]
        properties:
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
          spec:
            type: object
            required: [claim]
            x-kubernetes-validations:
            - {rule: self == oldSelf, message: "the spec is immutable: create another object"}
            - rule: "!self.?standby.orValue(false) || !has(self.backup) && !has(self.node) && !has(self.class)"
              message: standby excludes backup, node and class
            properties:
              claim: {type: string, maxLength: 253, pattern: "^[a-z0-9][a-z0-9.-]*$", description: The claim.}
              node: {type: string, maxLength: 253, pattern: "^[a-z0-9][a-z0-9.-]*$", description: The node of the new volume.}
              class: {type: string, maxLength: 253, pattern: "^[a-z0-9][a-z0-9.-]*$", description: The class of the new volume.}
              backup: {type: string, maxLength: 253, pattern: "^[a-z0-9][a-z0-9.-]*$", description: Takes the data from this VolumeBackup.}
              standby: {type: boolean, description: Promotes the standby copy.}
              force: {type: boolean, description: As --force of xebec volume.}
              replace: {type: string, maxLength: 400, description: The handle that the claim's volume must have.}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: volumestandbys.volumes.xebec.io
spec:
  group: volumes.xebec.io
  scope: Namespaced
  names: {kind: VolumeStandby, plural: volumestandbys}
  versions:
  - name: v1alpha1
    served: true
    storage: true
    subresources: {status: {}}
    additionalPrinterColumns:
    - {name: Node, type: string, jsonPath: .status.node}
    - {name: Consistency, type: string, jsonPath: .status.consistency}
    - {name: Refreshed, type: date, jsonPath: .status.time}
    - {name: Message, type: string, jsonPath: .status.message}
    schema:
      openAPIV3Schema:
        description: The standby copy of the claim of this name. Deleting it discards the copy.
        type: object
        required: [spec]
        properties:
          status: {type: object, x-kubernetes-preserve-unknown-fields: true}
          spec:
            type: object
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:volumes:view
  labels: {rbac.authorization.k8s.io/aggregate-to-view: "true"}
rules:
- {apiGroups: [volumes.xebec.io], resources: [volumebackups, volumemoves, volumestandbys], verbs: [get, list, watch]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: xebec:volumes:edit
  labels: {rbac.authorization.k8s.io/aggregate-to-edit: "true"}
rules:
- {apiGroups: [volumes.xebec.io], resources: [volumebackups], verbs: [create, update, patch, delete]}
- {apiGroups: [volumes.xebec.io], resources: [volumestandbys], verbs: [delete]}
