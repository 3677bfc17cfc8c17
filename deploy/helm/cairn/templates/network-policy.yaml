{{- /* Metrics need neither TLS nor a login, so their ports are closed to other pods. The kubelet's probes always pass. */ -}}
{{- /* "helm upgrade --reuse-values" brings no default for a setting that the installed release lacks. */ -}}
{{- $policy := default dict .Values.networkPolicy }}
{{- if ne (toString $policy.enabled) "false" }}
{{- if and .Values.monitoring.podMonitor (not $policy.metricsFrom) }}
{{- fail "the NetworkPolicy would keep Prometheus out: name its namespace or pods in networkPolicy.metricsFrom, or set networkPolicy.enabled=false" }}
{{- end }}
{{- $release := dict "matchLabels" (dict "app.kubernetes.io/name" "cairn" "app.kubernetes.io/instance" .Release.Name) }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{- include "cairn.metadata" (list . "") | nindent 2 }}
spec:
  podSelector: {{- toYaml $release | nindent 4 }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector: {{- toYaml $release | nindent 12 }}
    - ports: [{ protocol: TCP, port: 2379 }]
      {{- with $policy.clientsFrom }}
      from: {{- toYaml . | nindent 8 }}
      {{- end }}
    {{- with $policy.metricsFrom }}
    - ports: [{ protocol: TCP, port: 2381 }, { protocol: TCP, port: 2384 }]
      from: {{- toYaml . | nindent 8 }}
    {{- end }}
{{- end }}
