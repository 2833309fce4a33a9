{{- define "tributary.directoryVariable" }}TRIBUTARY_NODE_DIR{{ end }}

{{- define "tributary.allocator" -}}
glibc.malloc.hugetlb=1:glibc.malloc.mmap_threshold=33554432:glibc.malloc.trim_threshold=268435456:glibc.malloc.top_pad=16777216
{{- end }}

{{- define "tributary.variables" }}{{ end }}

{{/* Kubernetes also uses the GPU limit as the GPU request. */}}
{{- define "tributary.resources" -}}
{{- $resources := deepCopy .Values.resources }}
{{- with .Values.gpus }}
{{- $resources = mergeOverwrite $resources (dict "limits" (dict "nvidia.com/gpu" (int64 .))) }}
{{- end }}
{{- toJson $resources }}
{{- end }}

{{- define "tributary.volumes" -}}
- name: token
  secret:
    secretName: {{ .Values.tokenSecret | default (printf "%s-token" .Release.Name) | quote }}
    defaultMode: 288
    # The token is single-use, so its Secret may be deleted after enrolment.
    optional: true
{{- if .Values.certificateSecret }}
- name: certificate
  secret:
    secretName: {{ .Values.certificateSecret | quote }}
    defaultMode: 288
{{- end }}
{{- range $name, $claim := .Values.data }}
- name: data-{{ $name }}
  persistentVolumeClaim:
    claimName: {{ $claim | quote }}
    # Also read-only here, so that the kubelet does not change the tables' group and modes.
    readOnly: true
{{- end }}
{{- end }}

{{- define "tributary.mounts" -}}
- {name: token, mountPath: /etc/tributary/token, readOnly: true}
{{- if .Values.certificateSecret }}
- {name: certificate, mountPath: /etc/tributary/certificate, readOnly: true}
{{- end }}
{{- range $name, $_ := .Values.data }}
- {name: data-{{ $name }}, mountPath: /srv/{{ $name }}, readOnly: true}
{{- end }}
{{- end }}

{{/* node.toml, without the settings that enrolment adds. */}}
{{- define "tributary.settings" -}}
policy = "/etc/tributary/settings/policy.toml"
{{- if .Values.metrics.enabled }}
metrics = "[::]:9444"
{{- end }}
{{ .Values.settings }}
{{- if .Values.certificateSecret }}
[tls]
certificate = "/etc/tributary/certificate/tls.crt"
key = "/etc/tributary/certificate/tls.key"
{{- end }}
{{- end }}
