apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tributary.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  # TCP as it is: TLS ends in the program.
  type: {{ .Values.service.type }}
  # There is no other pod to turn to, and one with a full disk still tells people so.
  publishNotReadyAddresses: true
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "tributary.selector" . | nindent 4 }}
  ports:
    - {name: members, port: {{ .Values.service.port }}, targetPort: members}
    {{- if .Values.portal.secret }}
    - {name: portal, port: {{ .Values.portal.port }}, targetPort: portal}
    {{- end }}
---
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
  ports:
    - {name: metrics, port: 9443, targetPort: metrics}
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
  ingress:
    - ports:
        - port: 7443
        {{- if .Values.portal.secret }}
        - port: 8443
        {{- end }}
    {{- with .Values.metrics.from }}
    - from: {{ toJson . }}
      ports:
        - port: 9443
    {{- end }}
