{{- include "tributary.validate" . }}
{{- /* The first process has the volume with the keys. The others get the keys from a Secret and are stateless. */}}
{{- $first := dict "Values" .Values "Release" .Release "Chart" .Chart }}
{{- $sets := list $first }}
{{- if include "tributary.isCluster" . }}
{{- $values := set (deepCopy .Values) "backupClaim" "" }}
{{- $sets = append $sets (dict "Values" $values "Release" .Release "Chart" .Chart "IsReplica" true) }}
{{- end }}
{{- range $sets }}
{{- $count := include "tributary.replicas" . | atoi }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ .Release.Name }}{{ if .IsReplica }}-replica{{ end }}
  labels:
    {{- include "tributary.labels" . | nindent 4 }}
spec:
  replicas: {{ if .IsReplica }}{{ mul $count (sub .Values.replicas 1) }}{{ else }}{{ $count }}{{ end }}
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
        tributary/serves: "true"
      annotations:
        kubectl.kubernetes.io/default-container: aggregator
        # Restart when the settings change, because they are read only at startup.
        checksum/settings: {{ include "tributary.settings" . | sha256sum | quote }}
    spec:
      terminationGracePeriodSeconds: {{ include "tributary.grace" (dict "settings" .Values.settings "drain" "15" "more" 15) }}
      {{- include "tributary.pod" . | nindent 6 }}
      {{- if include "tributary.isCluster" . }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "tributary.servers" . | nindent 14 }}
      {{- end }}
      initContainers:
        - name: init
          args:
            - init
            - --name
            - {{ toJson .Values.federation }}
            - --settings
            - /etc/tributary/settings/aggregator.toml
            {{- if include "tributary.isCluster" . }}
            - --cluster-address=$(POD_NAME).{{ .Release.Name }}-metrics.{{ .Release.Namespace }}.svc:7444
            - --cluster-listen=[::]:7444
            {{- end }}
            {{- if .IsReplica }}
            - --keys=/etc/tributary/keys/keys.json
            {{- end }}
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
            {{- if include "tributary.isCluster" . }}
            - {name: cluster, containerPort: 7444}
            {{- end }}
            {{- if .Values.portal.secret }}
            - {name: portal, containerPort: 8443}
            {{- end }}
          {{- include "tributary.alive" . | nindent 10 }}
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            timeoutSeconds: 5
{{- end }}
{{- if include "tributary.isCluster" . }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
  labels:
    {{- include "tributary.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- include "tributary.servers" . | nindent 6 }}
{{- end }}
