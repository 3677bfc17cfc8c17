{{- /* Rejects values that would harm the cluster or could never work. Renders no object. */ -}}
{{- $name := include "cairn.name" . }}
{{- $isRaft := eq .Values.engine "raft" }}

{{- if or (gt (len $name) 45) (hasSuffix "-backup" $name) (not (regexMatch "^[a-z][a-z0-9-]*$" $name)) }}
{{- fail (printf "choose another release name: %s must begin with a letter, have at most 45 characters and no dot, and not end in -backup" $name) }}
{{- end }}
{{- if and $isRaft (not (has (int .Values.replicas) (list 1 3 5))) }}
{{- fail "with engine=raft, replicas must be 1, 3 or 5" }}
{{- end }}
{{- if eq $isRaft (not (empty .Values.postgresql.url)) }}
{{- fail "set both engine=postgresql and postgresql.url, or neither" }}
{{- end }}
{{- if regexMatch "://[^/]*:[^/]*@|://[^/@]*:[^?]*@|[?&](ssl)?password=" .Values.postgresql.url }}
{{- fail "postgresql.url contains a password, which anyone who can read pods would see: put it in a Secret, and name that in postgresql.passwordSecret" }}
{{- end }}
{{- if and .Values.postgresql.passwordSecret .Values.postgresql.passwordSidecar }}
{{- fail "set either postgresql.passwordSecret or postgresql.passwordSidecar" }}
{{- end }}
{{- if and (ne .Values.tls.source "secrets") (or .Values.tls.memberSecret .Values.tls.clientSecret) }}
{{- fail "tls.memberSecret and tls.clientSecret need tls.source=secrets" }}
{{- end }}
{{- with .Values.backup }}
{{- $hasClaim := or .volume.existingClaim .volume.create (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "%s-backup" $name)) }}
{{- if and .enabled (not .s3.url) (not $hasClaim) }}
{{- fail "choose where the backup goes: backup.s3.url keeps it outside this Kubernetes cluster. backup.volume.create=true keeps it on a volume that is deleted with this namespace, together with the data. backup.enabled=false keeps none" }}
{{- end }}
{{- /* An upgrade may have a store without a key already. The backup itself refuses to create one. */}}
{{- if and .enabled .s3.url $.Release.IsInstall (not .encryptionKeySecret) (not .unencrypted) }}
{{- fail "the bucket would hold all values, including Secrets, in the clear: set backup.encryptionKeySecret, or accept that with backup.unencrypted=true" }}
{{- end }}
{{- if and .encryptionKeySecret .unencrypted }}
{{- fail "set either backup.encryptionKeySecret or backup.unencrypted" }}
{{- end }}
{{- end }}
{{- range .Values.extraArgs }}
{{- if regexMatch "^--(force-new-cluster|initial-(cluster|advertise)|discovery|name|data-dir|wal-dir|config-file|journal)" . }}
{{- fail (printf "extraArgs: %s could start a second cluster or lose data. To recover a cluster, see \"Repairs\" in docs/kubernetes.md" .) }}
{{- end }}
{{- end }}

{{- with lookup "v1" "ConfigMap" .Release.Namespace (printf "%s-formed" $name) }}
{{- $members := include "cairn.members" $ }}
{{- if ne (default $members .data.members) $members }}
{{- fail (printf "the cluster has formed as %q, and these values specify %q. Set engine, replicas, tls.enabled and clusterDomain as they were. To change them, install another release and restore a snapshot into it (docs/kubernetes.md)" .data.members $members) }}
{{- end }}
{{- $hasVolume := false }}
{{- range $n := until (int $.Values.replicas) }}
{{- if lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name $n) }}{{ $hasVolume = true }}{{ end }}
{{- end }}
{{- if and $isRaft $.Release.IsInstall (not $hasVolume) }}
{{- fail (printf "a cluster with this name existed here, and its volumes are gone. To start an empty one, first run: kubectl -n %s delete configmap %s-formed" $.Release.Namespace $name) }}
{{- end }}
{{- end }}
