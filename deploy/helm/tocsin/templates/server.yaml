{{- $name := include "tocsin.name" . }}
{{- $selector := include "tocsin.selector" (dict "root" . "component" "server") }}
{{- $labels := include "tocsin.labels" (dict "root" . "component" "server") }}
{{- $mesh := gt (int .Values.replicas) 1 }}
{{- $server := or .Values.server.enabled (not (empty .Values.bucket.config)) }}
{{- $grpc := or (and $server $mesh) (not (empty .Values.bucket.config)) }}
{{- $discovery := and $server .Values.server.discovery }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  serviceName: {{ $name }}-mesh
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- $selector | nindent 6 }}
  template:
    metadata:
      labels: {{- $labels | nindent 8 }}
      annotations:
        checksum/config: {{ toJson (list .Values.config .Values.files .Values.bucket.config) | sha256sum }} # A change restarts the pods.
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      serviceAccountName: {{ $name }}
      automountServiceAccountToken: {{ $discovery }}
      terminationGracePeriodSeconds: {{ if $server }}300{{ else }}60{{ end }}
      securityContext: {{- include "tocsin.podSecurity" . | nindent 8 }}
      {{- include "tocsin.placement" . | nindent 6 }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - weight: 100
            podAffinityTerm:
              topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- $selector | nindent 18 }}
      containers:
      - name: tocsin
        image: {{ include "tocsin.image" . }}
        imagePullPolicy: {{ .Values.image.pullPolicy }}
        command: [/usr/bin/tocsin]
        args:
        - --config.file=/etc/tocsin/tocsin.yml
        - --storage.path=/data/alerts
        - --web.listen-address=:9093
        {{- with .Values.externalURL }}
        - {{ printf "--web.external-url=%s" . | quote }}
        - --web.route-prefix=/ # Probes and clients use no path prefix.
        {{- end }}
        {{- if $mesh }}
        - --cluster.listen-address=[$(POD_IP)]:9094
        - --cluster.advertise-address=[$(POD_IP)]:9094
        {{- range $i := until (int .Values.replicas) }}
        - --cluster.peer={{ $name }}-{{ $i }}.{{ $name }}-mesh:9094
        {{- end }}
        - --cluster.reconnect-timeout=5m
        - --cluster.secret-key-file=/run/keys/gossip.keys
        {{- else }}
        - --cluster.listen-address=
        {{- end }}
        {{- if $server }}
        - --storage.tsdb.path=/data/samples
        - --storage.tsdb.retention.time={{ .Values.server.retention }}
        {{- end }}
        {{- if .Values.bucket.config }}
        - --objstore.config-file=/run/bucket/objstore.yml
        {{- end }}
        {{- if $grpc }}
        - --grpc-address=0.0.0.0:10901
        {{- end }}
        {{- if and $server $mesh }}
        - --query.replica-label=replica # Peers fill the gaps of a replica that was down.
        {{- end }}
        {{- range .Values.extraArgs }}
        - {{ . | quote }}
        {{- end }}
        env:
        - name: POD_IP
          valueFrom: { fieldRef: { fieldPath: status.podIP } }
        - name: POD_NAME # For external_labels, such as replica: ${POD_NAME}
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        ports:
        - { name: web, containerPort: 9093 }
        - { name: mesh-tcp, containerPort: 9094, protocol: TCP }
        - { name: mesh-udp, containerPort: 9094, protocol: UDP }
        {{- if $grpc }}
        - { name: grpc, containerPort: 10901 }
        {{- end }}
        {{- include "tocsin.probes" . | nindent 8 }}
        resources: {{- toYaml .Values.resources | nindent 10 }}
        securityContext: {{- include "tocsin.containerSecurity" . | nindent 10 }}
        volumeMounts:
        - { name: config, mountPath: /etc/tocsin }
        - { name: keys, mountPath: /run/keys, readOnly: true }
        - { name: data, mountPath: /data }
        {{- if .Values.bucket.config }}
        - { name: bucket, mountPath: /run/bucket, readOnly: true }
        {{- end }}
        {{- range $i, $_ := .Values.secrets }}
        - { name: secret-{{ $i }}, mountPath: /run/secrets/{{ . }}, readOnly: true }
        {{- end }}
      volumes:
      - name: config
        configMap: { name: {{ $name }} }
      - name: keys
        secret: { secretName: {{ include "tocsin.keys" . }}, defaultMode: 288 }
      {{- if .Values.bucket.config }}
      - name: bucket
        secret: { secretName: {{ $name }}-bucket, defaultMode: 288 }
      {{- end }}
      {{- range $i, $_ := .Values.secrets }}
      - name: secret-{{ $i }}
        secret: { secretName: {{ . }}, defaultMode: 288 }
      {{- end }}
  volumeClaimTemplates:
  - metadata: { name: data }
    spec: {{- include "tocsin.claim" (dict "root" . "size" .Values.storage.size) | nindent 6 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector: {{- $selector | nindent 4 }}
  ports:
  - { name: web, port: 9093, targetPort: web }
---
# Gives each replica a DNS name. Replicas that are not ready are included, so that peers can
# discover each other.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-mesh
  labels: {{- $labels | nindent 4 }}
spec:
  selector: {{- $selector | nindent 4 }}
  clusterIP: None
  publishNotReadyAddresses: true
  ports:
  - { name: web, port: 9093, targetPort: web }
  - { name: mesh-tcp, port: 9094, targetPort: mesh-tcp, protocol: TCP }
  - { name: mesh-udp, port: 9094, targetPort: mesh-udp, protocol: UDP }
  {{- if .Values.bucket.config }}
  - { name: grpc, port: 10901, targetPort: grpc }
  {{- end }}
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
automountServiceAccountToken: false
{{- if $mesh }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- $selector | nindent 6 }}
{{- end }}
---
# Only replicas may reach the gossip port. The other ports are open to the whole cluster.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  labels: {{- $labels | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- $selector | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
  - from:
    - podSelector:
        matchLabels: {{- $selector | nindent 10 }}
    ports:
    - { port: 9094, protocol: TCP }
    - { port: 9094, protocol: UDP }
    {{- if $grpc }}
    - { port: 10901, protocol: TCP }
    {{- end }}
  - ports:
    - { port: 9093, protocol: TCP }
    {{- if .Values.bucket.config }}
    - { port: 10901, protocol: TCP }
    {{- end }}
{{- if $discovery }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}
  labels: {{- $labels | nindent 4 }}
rules:
- apiGroups: [""]
  resources: [nodes, services, endpoints, pods]
  verbs: [get, list, watch]
- apiGroups: [""]
  resources: [nodes/metrics]
  verbs: [get]
- apiGroups: [discovery.k8s.io]
  resources: [endpointslices]
  verbs: [get, list, watch]
- apiGroups: [networking.k8s.io]
  resources: [ingresses]
  verbs: [get, list, watch]
- nonResourceURLs: [/metrics, /metrics/cadvisor]
  verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Namespace }}-{{ $name }}
  labels: {{- $labels | nindent 4 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ .Release.Namespace }}-{{ $name }} }
subjects:
- { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace }} }
{{- end }}
