{{- if .Values.maintenance }}
# Runs one command instead of the daemon. There is no set-up step, because a restore needs an empty directory.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-run-{{ .Release.Revision }}
  labels:
    {{- include "tributary.labels" . | nindent 4 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        {{- include "tributary.labels" . | nindent 8 }}
        app.kubernetes.io/component: maintenance
    spec:
      restartPolicy: Never
      {{- include "tributary.pod" . | nindent 6 }}
      containers:
        - name: maintenance
          args: {{ toJson .Values.maintenance }}
          {{- include "tributary.container" . | nindent 10 }}
{{- end }}
