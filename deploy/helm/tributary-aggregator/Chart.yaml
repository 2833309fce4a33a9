apiVersion: v2
name: tributary-aggregator
description: "The central service of a Tributary federation: enrols agencies and runs jobs in secure rounds"
type: application
version: 0.4.0
appVersion: "0.4.0"
kubeVersion: ">=1.29.0-0"
