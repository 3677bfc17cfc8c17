{{- /* cairn backup run. A StatefulSet, so that two pods never write to one store. */ -}}

{{- /* Takes (list $ STORE-FLAGS SECRETS): the common tail of both containers, starting inside env. */ -}}
{{- define "cairn.backupAccess" -}}
{{- $ := first . -}}
{{ include "cairn.env" $ | indent 2 }}
  # For operator commands such as: cairn backup status $STORE_FLAGS
  - name: STORE_FLAGS
    value: {{ index . 1 | join " " | quote }}
{{- with $.Values.backup.s3.credentialsSecret }}
envFrom:
  - secretRef:
      name: {{ quote . }}
{{- end }}
resources: {{- toYaml $.Values.backup.resources | nindent 2 }}
volumeMounts:
  {{- include "cairn.mounts" (list $ (last .)) | nindent 2 }}
  {{- if not $.Values.backup.s3.url }}
  - name: store
    mountPath: /backup
  {{- end }}
{{- end }}

{{- if .Values.backup.enabled }}
{{- $name := printf "%s-backup" (include "cairn.name" .) }}
{{- $selector := include "cairn.selector" (list . "backup") }}
{{- $backup := .Values.backup }}
{{- $s3 := $backup.s3 }}
{{- $secrets := dict "client" (include "cairn.clientSecret" .) "encryption" $backup.encryptionKeySecret "s3" $s3.caSecret }}
{{- $store := list (printf "--store=%s" (default "/backup/store" $s3.url)) }}
{{- with $s3.endpoint }}{{ $store = append $store (printf "--s3-endpoint=%s" .) }}{{ end }}
{{- with $s3.region }}{{ $store = append $store (printf "--s3-region=%s" .) }}{{ end }}
{{- if $s3.caSecret }}{{ $store = append $store "--s3-cacert=/etc/cairn/s3/ca.crt" }}{{ end }}
{{- if $backup.encryptionKeySecret }}{{ $store = append $store "--encryption-key-file=/etc/cairn/encryption/backup.key" }}{{ end }}
{{- $own := list "--listen-metrics=:2384" }}
{{- if $backup.unencrypted }}{{ $own = append $own "--unencrypted" }}{{ end }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "cairn.metadata" (list . "-backup") | nindent 2 }}
spec:
  replicas: 1
  serviceName: {{ $name }}
  # Lets an upgrade replace a pod that is not ready.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $selector | nindent 8 }}
      annotations: {{- toYaml .Values.podAnnotations | nindent 8 }}
    spec:
      {{- include "cairn.podSpec" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: 60
      initContainers:
        - {{- include "cairn.prepare" . | nindent 10 }}
          {{- include "cairn.backupAccess" (list . $store $secrets) | nindent 10 }}
      containers:
        - name: backup
          {{- include "cairn.container" . | nindent 10 }}
          command: [cairn, backup, run]
          args: {{- concat $store $own $backup.extraArgs | toYaml | nindent 12 }}
          ports:
            - { name: metrics, containerPort: 2384 }
          # Not /health, which fails for reasons that a restart does not fix.
          livenessProbe:
            httpGet: { path: /metrics, port: metrics }
            periodSeconds: 30
            timeoutSeconds: 30
            failureThreshold: 10
          readinessProbe:
            httpGet: { path: /health, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 10
          env:
          {{- include "cairn.backupAccess" (list . $store $secrets) | nindent 10 }}
      volumes:
        {{- include "cairn.volumes" (list . $secrets) | nindent 8 }}
        {{- if not $s3.url }}
        - name: store
          persistentVolumeClaim:
            claimName: {{ default $name $backup.volume.existingClaim | quote }}
        {{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "cairn.metadata" (list . "-backup") | nindent 2 }}
  annotations: {{- toYaml $backup.serviceAccountAnnotations | nindent 4 }}
{{- if not (or $s3.url $backup.volume.existingClaim) }}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  {{- include "cairn.metadata" (list . "-backup") | nindent 2 }}
  annotations: {{- include "cairn.kept" . | nindent 4 }}
spec:
  accessModes: [ReadWriteOnce]
  {{- with $backup.volume.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests:
      storage: {{ $backup.volume.size }}
{{- end }}
{{- end }}
