# Three groups, not in the order of their names.
- metadata: {name: widgets.zoo.example.com}
  spec:
    group: zoo.example.com
    scope: Namespaced
    names: {plural: widgets, kind: Widget, shortNames: [wg], categories: [all, toys]}
    versions:
    - name: v1
      served: true
      storage: true
      subresources:
        status: {}
        scale: {specReplicasPath: .spec.replicas, statusReplicasPath: .status.replicas}
      additionalPrinterColumns: [{name: Replicas, type: integer, jsonPath: .spec.replicas}]
      selectableFields: [{jsonPath: .spec.colour}]
      schema: &widget
        openAPIV3Schema:
          type: object
          description: A widget.
          required: [spec]
          properties:
            spec:
              type: object
              x-kubernetes-validations: [{rule: self.replicas >= 0, message: too few}]
              properties:
                replicas: {type: integer, default: 1, description: How many.}
                colour: {type: string, enum: [red, green]}
                note: {type: string, nullable: true}
                size: {x-kubernetes-int-or-string: true}
                free: {type: object, x-kubernetes-preserve-unknown-fields: true}
                template: {type: object, x-kubernetes-embedded-resource: true, properties: {data: {type: object, additionalProperties: {type: string}}}}
                ports:
                  type: array
                  x-kubernetes-list-type: map
                  x-kubernetes-list-map-keys: [name]
                  items: {type: object, required: [name], properties: {name: {type: string}, port: {type: integer, default: 80}}}
            status: {type: object, properties: {replicas: {type: integer}}}
    - {name: v2beta1, served: true, storage: false, deprecated: true, schema: *widget}
    - {name: v1alpha1, served: false, storage: false, schema: {openAPIV3Schema: {type: object}}}
- metadata: {name: gadgets.apps.example.com}
  spec:
    group: apps.example.com
    scope: Cluster
    names: {plural: gadgets, kind: Gadget, listKind: Gadgetry, shortNames: [wg]}
    versions:
    - {name: v1alpha1, served: true, storage: true, schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
- metadata: {name: deployments.apps.example.com}
  spec:
    group: apps.example.com
    scope: Namespaced
    names: {plural: deployments, kind: Deployment}
    versions:
    - {name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
- metadata: {name: widgets.middle.example.org}
  spec:
    group: middle.example.org
    scope: Namespaced
    names: {plural: widgets, kind: Widget}
    versions:
    - {name: v10, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
    - {name: v2, served: true, storage: false, schema: {openAPIV3Schema: {type: object}}}
