apiVersion: v2
name: tributary-aggregator
description: "The Tributary aggregator: enrols agencies and runs jobs with secure aggregation"
type: application
version: 0.10.0
appVersion: "0.10.0"
kubeVersion: ">=1.29.0-0"
