apiVersion: v1
kind: Service
metadata:
  name: {{ include "tollbook.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "tollbook.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "tollbook.selector" . | nindent 4 }}
  ports:
    - name: gateway
      port: {{ .Values.service.port }}
      targetPort: gateway
      appProtocol: {{ .Values.tls.enabled | ternary "https" "http" }}
    {{- if .Values.sso.url }}
    - name: sso
      port: 7303
      targetPort: sso
      appProtocol: {{ .Values.tls.enabled | ternary "https" "http" }}
    {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tollbook.name" . }}-peers
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "tollbook.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # The nodes must find each other before any of them can be ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "tollbook.selector" . | nindent 4 }}
  ports:
    - name: peer
      port: 7302
      targetPort: peer
      protocol: UDP
{{- if .Values.admin.expose }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "tollbook.name" . }}-admin
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "tollbook.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "tollbook.selector" . | nindent 4 }}
  ports:
    - name: admin
      port: 7301
      targetPort: admin
      appProtocol: {{ .Values.tls.enabled | ternary "https" "http" }}
{{- end }}
