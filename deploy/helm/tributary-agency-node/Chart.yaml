apiVersion: v2
name: tributary-agency-node
description: "An agency's side of a Tributary federation: trains beside the data and connects outwards"
type: application
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.29.0-0"
