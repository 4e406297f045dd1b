{{- /* A budget for a single node would protect nothing, or block every drain of its machine. */}}
{{- if and .Values.podDisruptionBudget.enabled (gt (int .Values.replicas) 1) }}
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "tollbook.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "tollbook.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "tollbook.selector" . | nindent 6 }}
{{- end }}
