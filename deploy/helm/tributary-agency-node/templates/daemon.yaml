apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tributary.labels" . | nindent 4 }}
spec:
  replicas: {{ include "tributary.replicas" . }}
  serviceName: {{ .Release.Name }}-metrics
  # This lets an upgrade replace a pod that is not ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "tributary.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "tributary.selector" . | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: agency-node
        # Restart when the settings change. The checksum omits the policy, which the node reloads itself.
        checksum/settings: {{ include "tributary.settings" . | sha256sum | quote }}
    spec:
      terminationGracePeriodSeconds: {{ include "tributary.grace" (dict "settings" .Values.settings "drain" "10" "more" 50) }}
      {{- include "tributary.pod" . | nindent 6 }}
      initContainers:
        - name: enrol
          args:
            - enrol
            - --aggregator={{ .Values.aggregator }}
            - --token-file=/etc/tributary/token/token
            - --settings=/etc/tributary/settings/node.toml
          {{- include "tributary.container" . | nindent 10 }}
        - name: check-config
          args: [check-config]
          {{- include "tributary.container" . | nindent 10 }}
      containers:
        - name: agency-node
          args: [serve]
          {{- include "tributary.container" . | nindent 10 }}
          {{- if .Values.metrics.enabled }}
          ports:
            - {name: metrics, containerPort: 9444}
          # `health --alive` is unsuitable: it fails while the daemon pauses for a command, which can be slow.
          {{- include "tributary.alive" . | nindent 10 }}
          {{- end }}
          readinessProbe:
            exec:
              command: [/bin/agency-node, health]
            timeoutSeconds: 5
