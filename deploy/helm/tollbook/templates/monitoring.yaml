{{- $monitoring := .Values.monitoring }}
{{- if $monitoring.podMonitor.enabled }}
{{- if not .Values.admin.expose }}
{{- fail "monitoring.podMonitor needs admin.expose=true, and Prometheus in networkPolicy.admins" }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "tollbook.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "tollbook.labels" . | nindent 4 }}
    {{- with $monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  selector:
    matchLabels:
      {{- include "tollbook.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: admin
      authorization:
        credentials:
          name: {{ required "set monitoring.podMonitor.tokenSecret to a Secret with a `monitor` token" $monitoring.podMonitor.tokenSecret | quote }}
          key: token
      {{- if .Values.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ $monitoring.podMonitor.serverName | default (printf "%s-admin.%s.svc" (include "tollbook.name" .) .Release.Namespace) | quote }}
        ca:
          secret:
            name: {{ include "tollbook.tlsSecret" . }}
            key: ca.crt
      {{- end }}
{{- end }}
{{- if $monitoring.alerts.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "tollbook.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "tollbook.labels" . | nindent 4 }}
    {{- with $monitoring.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- .Files.Get "files/alerts.yaml" | nindent 2 }}
{{- end }}
{{- if $monitoring.dashboard.enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "tollbook.name" . }}-dashboard
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "tollbook.labels" . | nindent 4 }}
    grafana_dashboard: "1"
data:
  tollbook.json: |
    {{- .Files.Get "files/dashboard.json" | nindent 4 }}
{{- end }}
