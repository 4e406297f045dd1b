{{- if .Values.networkPolicy.enabled }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "tollbook.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "tollbook.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels:
      {{- include "tollbook.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels:
              {{- include "tollbook.selector" . | nindent 14 }}
      ports:
        - {port: 7302, protocol: UDP}
    {{- /* A rule with an empty list of sources admits everybody, so leave the rule out. */}}
    {{- with .Values.networkPolicy.clients }}
    - from:
        {{- toYaml . | nindent 8 }}
      ports:
        - {port: 7300, protocol: TCP}
        {{- if $.Values.sso.url }}
        - {port: 7303, protocol: TCP}
        {{- end }}
    {{- end }}
    {{- if and .Values.admin.expose .Values.networkPolicy.admins }}
    - from:
        {{- toYaml .Values.networkPolicy.admins | nindent 8 }}
      ports:
        - {port: 7301, protocol: TCP}
    {{- end }}
  egress:
    - to:
        - podSelector:
            matchLabels:
              {{- include "tollbook.selector" . | nindent 14 }}
      ports:
        - {port: 7302, protocol: UDP}
    - ports:
        - {port: 53, protocol: UDP}
        - {port: 53, protocol: TCP}
    {{- with .Values.networkPolicy.egress }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
{{- end }}
