{{- if and .Values.tls.enabled (not .Values.tls.existingSecret) }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "tollbook.tlsSecret" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "tollbook.labels" . | nindent 4 }}
type: kubernetes.io/tls
data:
  {{- with (lookup "v1" "Secret" .Release.Namespace (include "tollbook.tlsSecret" .)).data }}
  {{- toYaml . | nindent 2 }}
  {{- else }}
  {{- $hosts := append (include "tollbook.hosts" . | splitList " ") "localhost" }}
  {{- range list .Values.publicUrl .Values.sso.url | compact }}
  {{- $hosts = append $hosts (urlParse .).hostname }}
  {{- end }}
  {{- $ca := genCA "Tollbook evaluation CA" 365 }}
  {{- $certificate := genSignedCert (first $hosts) (list "127.0.0.1") (uniq $hosts) 365 $ca }}
  ca.crt: {{ $ca.Cert | b64enc }}
  tls.crt: {{ $certificate.Cert | b64enc }}
  tls.key: {{ $certificate.Key | b64enc }}
  {{- end }}
{{- end }}
