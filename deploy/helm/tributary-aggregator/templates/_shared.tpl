{{/* This file is identical in both charts. Chart-specific templates are in _own.tpl. */}}

{{- define "tributary.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/component: {{ if .IsReplica }}replica{{ else }}daemon{{ end }}
{{- end }}

{{- define "tributary.labels" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{/* At most one daemon may use the volume, because two would write conflicting state. */}}
{{- define "tributary.replicas" -}}
{{ if or .Values.stopped .Values.maintenance }}0{{ else }}1{{ end }}
{{- end }}

{{/* The grace period in seconds: `drain_seconds` from the settings (default: .drain), plus .more. */}}
{{- define "tributary.grace" -}}
{{- $line := regexFind "(?m)^[^#\n]*drain_seconds\\s*=\\s*[0-9_]+" .settings -}}
{{- $given := regexFind "[0-9_]+$" $line | replace "_" "" -}}
{{ add (atoi (default .drain $given)) .more }}
{{- end }}

{{- define "tributary.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: {{ int64 .Values.user }}
  runAsGroup: {{ int64 .Values.user }}
  fsGroup: {{ int64 .Values.user }}
  # Otherwise, the kubelet makes the keys group-writable at every start, and the daemon refuses them.
  fsGroupChangePolicy: OnRootMismatch
  {{- with .Values.supplementalGroups }}
  supplementalGroups: {{ toJson . }}
  {{- end }}
  seccompProfile:
    type: RuntimeDefault
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "affinity" "serviceAccountName" "runtimeClassName" }}
{{- with get $.Values $key }}
{{ $key }}: {{ toJson . }}
{{- end }}
{{- end }}
volumes:
  - name: state
    {{- if .IsReplica }}
    emptyDir:
      sizeLimit: {{ .Values.state.size | quote }}
    {{- else }}
    persistentVolumeClaim:
      claimName: {{ .Values.state.existingClaim | default (printf "%s-state" .Release.Name) | quote }}
    {{- end }}
  - name: tmp
    emptyDir: {}
  - name: settings
    configMap:
      name: {{ .Release.Name }}-settings
  {{- range $name, $secret := .Values.secrets }}
  - name: secret-{{ $name }}
    secret:
      secretName: {{ $secret | quote }}
      # Mode 0440. The daemon refuses the Kubernetes default of 0644.
      defaultMode: 288
  {{- end }}
  {{- with .Values.backupClaim }}
  - name: backup
    persistentVolumeClaim:
      claimName: {{ quote . }}
  {{- end }}
  {{- include "tributary.volumes" . | nindent 2 }}
{{- end }}

{{- define "tributary.container" -}}
image: {{ printf "%s:%s" .Values.image.repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
env:
  # The volume's root is group-writable, so the daemon creates a private subdirectory.
  - name: {{ include "tributary.directoryVariable" . }}
    value: /var/lib/tributary/state
  # The systemd unit explains this value.
  - name: GLIBC_TUNABLES
    value: {{ include "tributary.allocator" . }}
  {{- include "tributary.variables" . | nindent 2 }}
  {{- range .Values.env }}
  - {{ toJson . }}
  {{- end }}
resources: {{ include "tributary.resources" . }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]
terminationMessagePolicy: FallbackToLogsOnError
volumeMounts:
  - {name: state, mountPath: /var/lib/tributary}
  - {name: tmp, mountPath: /tmp}
  - {name: settings, mountPath: /etc/tributary/settings, readOnly: true}
  {{- range $name, $_ := .Values.secrets }}
  - {name: secret-{{ $name }}, mountPath: /etc/tributary/secrets/{{ $name }}, readOnly: true}
  {{- end }}
  {{- if .Values.backupClaim }}
  - {name: backup, mountPath: /backup}
  {{- end }}
  {{- include "tributary.mounts" . | nindent 2 }}
{{- end }}

{{/* The metrics listener responds only once the database is open, which can be slow after an upgrade. */}}
{{- define "tributary.alive" -}}
startupProbe:
  httpGet: {path: /healthz, port: metrics}
  periodSeconds: 5
  timeoutSeconds: 5
  failureThreshold: 360
livenessProbe:
  httpGet: {path: /healthz, port: metrics}
  periodSeconds: 20
  timeoutSeconds: 10
  failureThreshold: 6
{{- end }}
