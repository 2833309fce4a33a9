apiVersion: v2
name: tributary-agency-node
description: "A Tributary agency node: trains on local data and makes only outbound connections"
type: application
version: 0.10.0
appVersion: "0.10.0"
kubeVersion: ">=1.29.0-0"
