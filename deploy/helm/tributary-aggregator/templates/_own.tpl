{{- define "tributary.directoryVariable" }}TRIBUTARY_AGGREGATOR_DIR{{ end }}

{{- define "tributary.allocator" -}}
glibc.malloc.arena_max=1:glibc.malloc.mmap_threshold=4194304:glibc.malloc.trim_threshold=67108864
{{- end }}

{{/* Expands to a non-empty string if the aggregator runs as a cluster. */}}
{{- define "tributary.isCluster" }}{{ if gt (int .Values.replicas) 1 }}true{{ end }}{{ end }}

{{/* The labels of every pod that runs the aggregator daemon. */}}
{{- define "tributary.servers" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
tributary/serves: "true"
{{- end }}

{{- define "tributary.validate" -}}
{{- if include "tributary.isCluster" . }}
{{- if not (regexMatch "(?m)^[^#\n]*\\bdatabase\\s*=" .Values.settings) }}
{{- fail "replicas above 1 need PostgreSQL: put a section [store] with `database` into `settings`" }}
{{- end }}
{{- $objects := regexFind "(?m)^[^#\n]*\\bobjects\\s*=.*" .Values.settings }}
{{- if and $objects (not (contains "s3://" $objects)) }}
{{- fail "replicas share no folder: `objects` in `settings` has to be a bucket, s3://BUCKET/PREFIX" }}
{{- end }}
{{- if regexMatch "(?m)^\\s*\\[cluster\\]" .Values.settings }}
{{- fail "the chart writes [cluster] for each pod: remove it from `settings`" }}
{{- end }}
{{- end }}
{{- end }}

{{- define "tributary.variables" -}}
{{- if include "tributary.isCluster" . }}
- {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
{{- end }}
{{- with (.Values.webIdentity).roleArn }}
- {name: AWS_ROLE_ARN, value: {{ quote . }}}
- {name: AWS_WEB_IDENTITY_TOKEN_FILE, value: /etc/tributary/web-identity/token}
{{- end }}
{{- end }}

{{- define "tributary.resources" }}{{ toJson .Values.resources }}{{ end }}

{{- define "tributary.volumes" -}}
{{- if .IsReplica }}
- name: keys
  secret:
    secretName: {{ .Values.keysSecret | quote }}
    defaultMode: 288
{{- end }}
{{- if (.Values.webIdentity).roleArn }}
- name: web-identity
  projected:
    defaultMode: 288
    sources:
      - serviceAccountToken: {path: token, audience: {{ quote .Values.webIdentity.audience }}, expirationSeconds: 3600}
{{- end }}
{{- if .Values.portal.secret }}
- name: portal
  secret:
    secretName: {{ .Values.portal.secret | quote }}
    defaultMode: 288
{{- end }}
{{- end }}

{{- define "tributary.mounts" -}}
{{- if .IsReplica }}
- {name: keys, mountPath: /etc/tributary/keys, readOnly: true}
{{- end }}
{{- if (.Values.webIdentity).roleArn }}
- {name: web-identity, mountPath: /etc/tributary/web-identity, readOnly: true}
{{- end }}
{{- if .Values.portal.secret }}
- {name: portal, mountPath: /etc/tributary/portal, readOnly: true}
{{- end }}
{{- end }}

{{/* The address that invitations name. An IPv6 address needs brackets before the port. */}}
{{- define "tributary.address" -}}
{{- if .Values.address }}{{ .Values.address }}
{{- else }}
{{- $host := first .Values.hosts }}
{{- printf "https://%s:%d" (ternary (printf "[%s]" $host) $host (contains ":" $host)) (int .Values.service.port) }}
{{- end }}
{{- end }}

{{/* aggregator.toml. Keys without a section have to come before the sections of `settings`. */}}
{{- define "tributary.settings" -}}
listen = "[::]:7443"
metrics = "[::]:9443"
address = {{ include "tributary.address" . | toJson }}
hosts = {{ toJson .Values.hosts }}
{{ .Values.settings }}
{{- with .Values.portal }}
{{- if .secret }}
[portal]
listen = "[::]:8443"
certificate = "/etc/tributary/portal/tls.crt"
key = "/etc/tributary/portal/tls.key"
public_catalogue = {{ .publicCatalogue }}
{{- with .address }}
address = {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}
{{- end }}
