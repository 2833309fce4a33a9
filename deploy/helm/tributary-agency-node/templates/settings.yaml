apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}-settings
  labels:
    {{- include "tributary.labels" . | nindent 4 }}
data:
  node.toml: {{ include "tributary.settings" . | toJson }}
  policy.toml: {{ .Values.policy | toJson }}
  {{- range $name, $text := .Values.files }}
  {{ quote $name }}: {{ toJson $text }}
  {{- end }}
