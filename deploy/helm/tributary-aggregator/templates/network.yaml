apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tributary.labels" . | nindent 4 }}
  annotations: {{ toJson .Values.service.annotations }}
spec:
  # TCP passthrough: the aggregator terminates TLS itself.
  type: {{ .Values.service.type }}
  # A single pod receives connections even when it is not ready, so that it can report errors such as a full disk.
  publishNotReadyAddresses: {{ empty (include "tributary.isCluster" .) }}
  {{- with .Values.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "tributary.servers" . | nindent 4 }}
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
  # Metrics matter most when the daemon is not ready. The processes of a cluster also find each other by these names.
  publishNotReadyAddresses: true
  selector:
    {{- include "tributary.servers" . | nindent 4 }}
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
      {{- include "tributary.servers" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    - ports:
        - port: 7443
        {{- if .Values.portal.secret }}
        - port: 8443
        {{- end }}
    {{- if include "tributary.isCluster" . }}
    - from:
        - podSelector:
            matchLabels:
              {{- include "tributary.servers" . | nindent 14 }}
      ports:
        - port: 7444
    {{- end }}
    {{- with .Values.metrics.from }}
    - from: {{ toJson . }}
      ports:
        - port: 9443
    {{- end }}
