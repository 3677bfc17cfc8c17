{{- /* The members or replicas, with their Services and disruption budget. Nothing here removes a member or a volume. */ -}}

{{- define "cairn.memberEnv" -}}
{{ include "cairn.env" . }}
- name: ETCD_NAME
  value: $(POD_NAME)
# Not the root of the volume, which belongs to root and has lost+found.
- name: ETCD_DATA_DIR
  value: /var/lib/etcd/data
- name: ETCD_ADVERTISE_CLIENT_URLS
  value: {{ include "cairn.url" (list . "$(POD_NAME)" 2379) }}
- name: ETCD_INITIAL_ADVERTISE_PEER_URLS
  value: {{ include "cairn.url" (list . "$(POD_NAME)" 2380) }}
# Unset until the cluster has formed; then "existing" (formed.yaml).
- name: ETCD_INITIAL_CLUSTER_STATE
  valueFrom:
    configMapKeyRef:
      name: {{ include "cairn.name" . }}-formed
      key: state
      optional: true
{{- if eq .Values.engine "raft" }}
- name: ETCD_INITIAL_CLUSTER
  value: {{ include "cairn.members" . | quote }}
{{- else }}
{{- with .Values.postgresql }}
- name: ETCD_JOURNAL_URL
  value: {{ quote .url }}
- name: ETCD_JOURNAL_DURABILITY
  value: {{ .durability }}
{{- if .schema }}
- name: ETCD_JOURNAL_SCHEMA
  value: {{ quote .schema }}
{{- end }}
{{- if or .passwordSecret .passwordSidecar }}
# A file, because a variable would keep the old password until the pod restarts.
- name: PGPASSWORD_FILE
  value: {{ include "cairn.passwordFile" $ | quote }}
{{- end }}
{{- if .caSecret }}
- name: PGSSLROOTCERT
  value: /etc/cairn/postgresql/ca.crt
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- define "cairn.passwordFile" -}}
/etc/cairn/password/{{ .Values.postgresql.passwordKey }}
{{- end }}

{{- /* The container that writes the password. The containers after it start once its startup probe has passed. */ -}}
{{- define "cairn.passwordSidecar" -}}
{{- $file := include "cairn.passwordFile" . }}
{{- $given := .Values.postgresql.passwordSidecar }}
{{- $sidecar := include "cairn.container" . | fromYaml }}
{{- if $given.image }}{{ $_ := unset $sidecar "imagePullPolicy" }}{{ end }}
{{- $_ := set $sidecar "name" "password" }}
{{- $_ = set $sidecar "startupProbe" (dict "exec" (dict "command" (list "test" "-s" $file)) "periodSeconds" 1 "failureThreshold" 120) }}
{{- range $key, $value := $given }}{{ $_ = set $sidecar $key $value }}{{ end }}
{{- $_ = set $sidecar "restartPolicy" "Always" }}
{{- $_ = set $sidecar "env" (prepend (default list $given.env) (dict "name" "PGPASSWORD_FILE" "value" $file)) }}
{{- $mounts := list (dict "name" "password" "mountPath" (dir $file)) (dict "name" "tmp" "mountPath" "/tmp") }}
{{- $_ = set $sidecar "volumeMounts" (concat $mounts (default list $given.volumeMounts)) }}
{{- toYaml $sidecar }}
{{- end }}

{{- $name := include "cairn.name" . }}
{{- $selector := include "cairn.selector" (list . "member") }}
{{- $secrets := dict "client" (include "cairn.clientSecret" .) "postgresql" .Values.postgresql.caSecret "password" .Values.postgresql.passwordSecret }}
{{- if .Values.tls.enabled }}{{ $_ := set $secrets "member" (include "cairn.tlsSecret" (list . "member")) }}{{ end }}
{{- $identity := printf "cairn/members: %q" (include "cairn.members" . | sha256sum | trunc 16) }}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "cairn.metadata" (list . "") | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  serviceName: {{ $name }}-peers
  # No member is ready without a quorum, so the pods must start in parallel.
  podManagementPolicy: Parallel
  # A member that fails soon after its start stops a rolling update.
  minReadySeconds: 10
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
      # A selector cannot change, so the API server rejects a membership change even if checks.yaml has no cluster access.
      {{ $identity }}
  template:
    metadata:
      labels:
        {{- $selector | nindent 8 }}
        {{ $identity }}
      annotations: {{- toYaml .Values.podAnnotations | nindent 8 }}
    spec:
      {{- include "cairn.podSpec" . | nindent 6 }}
      {{- with .Values.postgresql.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      terminationGracePeriodSeconds: 60
      affinity:
        podAntiAffinity:
          {{- $term := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (fromYaml $selector)) }}
          {{- if eq .Values.antiAffinity "required" }}
          requiredDuringSchedulingIgnoredDuringExecution: {{- list $term | toYaml | nindent 12 }}
          {{- else }}
          preferredDuringSchedulingIgnoredDuringExecution: {{- list (dict "weight" 100 "podAffinityTerm" $term) | toYaml | nindent 12 }}
          {{- end }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- $selector | nindent 14 }}
      {{- $mounts := printf "- name: data\n  mountPath: /var/lib/etcd\n%s" (include "cairn.mounts" (list . $secrets)) }}
      initContainers:
        {{- if .Values.postgresql.passwordSidecar }}
        {{- $mounts = printf "%s\n- name: password\n  mountPath: /etc/cairn/password\n  readOnly: true" $mounts }}
        - {{- include "cairn.passwordSidecar" . | nindent 10 }}
        {{- end }}
        - {{- include "cairn.prepare" . | nindent 10 }}
            {{- include "cairn.memberEnv" . | nindent 12 }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts: {{- $mounts | nindent 12 }}
      containers:
        - name: cairn
          {{- include "cairn.container" . | nindent 10 }}
          command: [etcd]
          args:
            {{- $scheme := ternary "https" "http" .Values.tls.enabled }}
            - --listen-client-urls={{ $scheme }}://0.0.0.0:2379
            - --listen-peer-urls={{ $scheme }}://0.0.0.0:2380
            - --listen-metrics-urls=http://0.0.0.0:2381
            - --quota-backend-bytes={{ int64 .Values.quotaBytes }}
            {{- with .Values.autoCompactionRetention }}
            - --auto-compaction-retention={{ . }}
            {{- end }}
            {{- if .Values.tls.enabled }}
            {{- range list "" "peer-" }}
            - --{{ . }}cert-file=/etc/cairn/member/tls.crt
            - --{{ . }}key-file=/etc/cairn/member/tls.key
            - --{{ . }}trusted-ca-file=/etc/cairn/member/ca.crt
            - --{{ . }}client-cert-auth
            {{- end }}
            # A peer is identified by the name in its certificate, because the reverse DNS record of a pod appears late.
            - --peer-skip-client-san-verification
            - --peer-cert-allowed-hostname={{ $name }}-0.{{ include "cairn.domain" . }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env: {{- include "cairn.memberEnv" . | nindent 12 }}
          ports:
            - { name: client, containerPort: 2379 }
            - { name: peer, containerPort: 2380 }
            - { name: metrics, containerPort: 2381 }
          # Half an hour, for a large store or a replica that loads its snapshot.
          startupProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 900
          # /livez needs neither a quorum nor the database: a restart would restore neither.
          livenessProbe:
            httpGet: { path: /livez, port: metrics }
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: metrics }
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 3
          resources: {{- toYaml .Values.resources | nindent 12 }}
          volumeMounts: {{- $mounts | nindent 12 }}
      volumes: {{- include "cairn.volumes" (list . $secrets) | nindent 8 }}
        {{- if .Values.postgresql.passwordSidecar }}
        - name: password
          emptyDir: { medium: Memory }
        {{- end }}
        {{- range .Values.postgresql.sidecarVolumes }}
        - {{- toYaml . | nindent 10 }}
        {{- end }}
  # No version labels, because this field is immutable.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.storage.size }}
---
apiVersion: v1
kind: Service
metadata: {{- include "cairn.metadata" (list . "-peers") | nindent 2 }}
spec:
  clusterIP: None
  # Members must find each other before they are ready.
  publishNotReadyAddresses: true
  selector: {{- $selector | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
    - { name: peer, port: 2380, targetPort: peer }
---
apiVersion: v1
kind: Service
metadata: {{- include "cairn.metadata" (list . "") | nindent 2 }}
spec:
  selector: {{- $selector | nindent 4 }}
  ports:
    - { name: client, port: 2379, targetPort: client }
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "cairn.metadata" (list . "-scripts") | nindent 2 }}
data: {{- (.Files.Glob "files/*.sh").AsConfig | nindent 2 }}
{{- if gt (int .Values.replicas) 1 }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {{- include "cairn.metadata" (list . "") | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
{{- end }}
