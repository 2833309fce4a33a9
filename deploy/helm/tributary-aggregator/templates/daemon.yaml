apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tributary.labels" . | nindent 4 }}
spec:
  replicas: {{ include "tributary.replicas" . }}
  serviceName: {{ .Release.Name }}-metrics
  # So that an upgrade replaces a pod that is not ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "tributary.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "tributary.selector" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: aggregator
        # Settings are read at a start.
        checksum/settings: {{ include "tributary.settings" . | sha256sum | quote }}
    spec:
      terminationGracePeriodSeconds: {{ include "tributary.grace" (dict "settings" .Values.settings "drain" "15" "more" 15) }}
      {{- include "tributary.pod" . | nindent 6 }}
      initContainers:
        - name: init
          args: [init, --name, {{ toJson .Values.federation }}, --settings, /etc/tributary/settings/aggregator.toml]
          {{- include "tributary.container" . | nindent 10 }}
        - name: check-config
          args: [check-config]
          {{- include "tributary.container" . | nindent 10 }}
      containers:
        - name: aggregator
          args: [serve]
          {{- include "tributary.container" . | nindent 10 }}
          ports:
            - {name: members, containerPort: 7443}
            - {name: metrics, containerPort: 9443}
            {{- if .Values.portal.secret }}
            - {name: portal, containerPort: 8443}
            {{- end }}
          {{- include "tributary.alive" . | nindent 10 }}
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            timeoutSeconds: 5
