apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-settings
  labels:
    {{- include "tributary.labels" . | nindent 4 }}
data:
  aggregator.toml: {{ include "tributary.settings" . | toJson }}
