apiVersion: v2
name: tributary-agency-node
description: "An agency's side of a Tributary federation: trains beside the data and connects outwards"
type: application
version: 0.4.0
appVersion: "0.4.0"
kubeVersion: ">=1.29.0-0"
