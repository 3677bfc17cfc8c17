{{- /* Scraping and alerts for the Prometheus Operator. The rules match only this release, to avoid duplicate alerts. */ -}}
{{- $name := include "cairn.name" . }}
{{- $monitoring := .Values.monitoring }}
{{- $metadata := include "cairn.metadata" (list . "") | fromYaml | merge (dict "labels" (deepCopy $monitoring.labels)) }}
{{- if $monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: cairn
      app.kubernetes.io/instance: {{ .Release.Name | quote }}
  podMetricsEndpoints:
    - port: metrics
      interval: 15s
      relabelings:
        # The alerts take each job as a cluster, and expect its backup under the same name with -backup.
        - { action: replace, targetLabel: job, replacement: {{ $name }} }
        - action: replace
          sourceLabels: [__meta_kubernetes_pod_label_app_kubernetes_io_component]
          regex: backup
          targetLabel: job
          replacement: {{ $name }}-backup
        # A pod keeps its name, but not its address.
        - { action: replace, sourceLabels: [__meta_kubernetes_pod_name], targetLabel: instance }
{{- end }}
{{- if $monitoring.prometheusRule }}
{{- $own := printf "namespace=%q, job=~\"%s(-backup)?\"" .Release.Namespace $name }}
{{- $text := .Files.Get "files/alerts.yaml" | replace "job=~\".*(cairn|etcd).*\"" $own }}
{{- with $monitoring.runbookBaseUrl }}
{{- $text = replace "runbook_url: docs/" (printf "runbook_url: %s/docs/" (trimSuffix "/" .)) $text }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- toYaml $metadata | nindent 2 }}
spec:
  groups:
    {{- range (fromYaml $text).groups }}
    {{- $rules := list }}
    {{- range .rules }}
    {{- if not (has .alert $monitoring.disabledAlerts) }}{{ $rules = append $rules . }}{{ end }}
    {{- end }}
    - name: {{ .name }}
      rules: {{- toYaml $rules | nindent 8 }}
    {{- end }}
{{- end }}
