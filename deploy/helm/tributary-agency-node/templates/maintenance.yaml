{{- if .Values.maintenance }}
# One command in place of the daemon. Nothing is set up before it: a restore wants an empty directory.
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
