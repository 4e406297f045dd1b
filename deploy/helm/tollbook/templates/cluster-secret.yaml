{{- if not .Values.cluster.existingSecret }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "tollbook.clusterSecret" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "tollbook.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
type: Opaque
data:
  {{- $existing := lookup "v1" "Secret" .Release.Namespace (include "tollbook.clusterSecret" .) }}
  secret: {{ dig "data" "secret" (randAlphaNum 64 | b64enc) $existing | quote }}
{{- end }}
