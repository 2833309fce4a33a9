apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}-metrics
  labels:
    {{- include "tributary.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Metrics matter most when the daemon is not ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "tributary.selector" . | nindent 4 }}
  {{- if .Values.metrics.enabled }}
  ports:
    - {name: metrics, port: 9444, targetPort: metrics}
  {{- end }}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tributary.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "tributary.selector" . | nindent 6 }}
  policyTypes: [Ingress]
  {{- if and .Values.metrics.enabled .Values.metrics.from }}
  ingress:
    - from: {{ toJson .Values.metrics.from }}
      ports:
        - port: 9444
  {{- end }}
