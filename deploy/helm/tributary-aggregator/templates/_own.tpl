{{- define "tributary.directoryVariable" }}TRIBUTARY_AGGREGATOR_DIR{{ end }}

{{- define "tributary.allocator" -}}
glibc.malloc.arena_max=1:glibc.malloc.mmap_threshold=4194304:glibc.malloc.trim_threshold=67108864
{{- end }}

{{- define "tributary.volumes" -}}
{{- if .Values.portal.secret }}
- name: portal
  secret:
    secretName: {{ .Values.portal.secret | quote }}
    defaultMode: 288
{{- end }}
{{- end }}

{{- define "tributary.mounts" -}}
{{- if .Values.portal.secret }}
- {name: portal, mountPath: /etc/tributary/portal, readOnly: true}
{{- end }}
{{- end }}

{{/* aggregator.toml. Keys without a section have to come before the sections of `settings`. */}}
{{- define "tributary.settings" -}}
listen = "0.0.0.0:7443"
metrics = "0.0.0.0:9443"
hosts = {{ toJson .Values.hosts }}
{{ .Values.settings }}
{{- with .Values.portal }}
{{- if .secret }}
[portal]
listen = "0.0.0.0:8443"
certificate = "/etc/tributary/portal/tls.crt"
key = "/etc/tributary/portal/tls.key"
public_catalogue = {{ .publicCatalogue }}
{{- with .address }}
address = {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
