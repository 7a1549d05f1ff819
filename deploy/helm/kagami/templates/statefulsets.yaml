{{- include "kagami.defaults" . -}}
{{- range $role := list "controller" "broker" }}
{{- $node := list $ $role }}
{{- $values := get $.Values $role }}
{{- $usersSecret := eq $role "controller" | ternary $.Values.auth.usersSecret "" }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "kagami.metadata" (list $ $role $role) | nindent 2 }}
spec:
  replicas: {{ $values.replicas }}
  ordinals: {start: {{ include "kagami.firstId" $node }}}
  serviceName: {{ $.Release.Name }}-{{ $role }}
  # No node becomes ready alone, so all must start together.
  podManagementPolicy: Parallel
  updateStrategy: {type: RollingUpdate}
  persistentVolumeClaimRetentionPolicy: {whenDeleted: Retain, whenScaled: Retain}
  selector:
    matchLabels:
      {{- include "kagami.selector" $node | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "kagami.labels" (list $ $role $values.podLabels) | nindent 8 }}
      annotations:
        # A node reads its file only at its start.
        checksum/config: {{ include (printf "kagami.%s.properties" $role) $ | sha256sum | quote }}
        {{- with $values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "kagami.pod" (list $ $values) | nindent 6 }}
      terminationGracePeriodSeconds: {{ add $values.stopWaitSeconds 30 }}
      {{- with $values.serviceAccountName }}
      serviceAccountName: {{ quote . }}
      {{- end }}
      {{- with $values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- $affinity := deepCopy ($values.affinity | default dict) }}
      {{- if $values.onePerMachine }}
      {{- $rule := dict "topologyKey" "kubernetes.io/hostname"
        "labelSelector" (dict "matchLabels" (include "kagami.selector" $node | fromYaml)) }}
      {{- $required := "requiredDuringSchedulingIgnoredDuringExecution" }}
      {{- $rules := append (dig "podAntiAffinity" $required list $affinity) $rule }}
      {{- $affinity = mergeOverwrite $affinity (dict "podAntiAffinity" (dict $required $rules)) }}
      {{- end }}
      {{- with $affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- with $values.topologySpreadConstraints }}
      topologySpreadConstraints: {{ toJson . }}
      {{- else }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              {{- include "kagami.selector" $node | nindent 14 }}
      {{- end }}
      initContainers:
        - name: format
          {{- include "kagami.container" (list $ $values) | nindent 10 }}
          command: [kagami, storage, format]
          args:
            - --cluster-id={{ $.Values.clusterId }}
            - --ignore-formatted
            {{- if $usersSecret }}
            - --add-scram-file=/etc/kagami/users/users
            {{- end }}
            {{- include "kagami.nodeArguments" $node | nindent 12 }}
          env:
            {{- include "kagami.nodeVariables" $node | nindent 12 }}
          volumeMounts:
            {{- include "kagami.nodeMounts" $node | nindent 12 }}
            {{- if $usersSecret }}
            - {name: users, mountPath: /etc/kagami/users, readOnly: true}
            {{- end }}
      containers:
        - name: {{ $role }}
          {{- include "kagami.container" (list $ $values) | nindent 10 }}
          command: [kagami-{{ $role }}]
          args:
            {{- include "kagami.nodeArguments" $node | nindent 12 }}
          env:
            {{- include "kagami.nodeVariables" $node | nindent 12 }}
            {{- include "kagami.commandVariables" $ | nindent 12 }}
          ports:
            {{- if eq $role "controller" }}
            - {name: controller, containerPort: 9093}
            - {name: quorum, containerPort: 9094}
            {{- else }}
            {{- range include "kagami.brokerListeners" $ | fromYamlArray }}
            - {name: {{ .name }}, containerPort: {{ .port }}}
            {{- end }}
            {{- end }}
            - {name: metrics, containerPort: {{ include "kagami.metricsPort" $role }}}
          readinessProbe:
            httpGet: {path: /insyncz, port: metrics}
            {{- with $.Values.dnsCacheSeconds }}
            # Unlike minReadySeconds, this also holds up evictions.
            initialDelaySeconds: {{ add . 5 }}
            {{- end }}
            periodSeconds: 2
            timeoutSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          volumeMounts:
            {{- include "kagami.nodeMounts" $node | nindent 12 }}
            {{- include "kagami.commandMounts" $ | nindent 12 }}
      volumes:
        {{- include "kagami.nodeVolumes" $node | nindent 8 }}
        {{- include "kagami.commandVolumes" (list $ "") | nindent 8 }}
        {{- with $usersSecret }}
        {{- include "kagami.secretVolume" (list "users" .) | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ $values.storage.size }}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "kagami.metadata" (list $ $role $role) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "kagami.selector" $node | nindent 6 }}
{{- end }}
