{{- $name := include "scalebus.name" . }}
{{- $keys := include "scalebus.keysSecret" . }}
{{- $any := ternary "[::]" "0.0.0.0" .Values.ipv6 }}
{{- $tls := .Values.tls }}
{{- $repository := required "give image.repository. In an upgrade, --reset-then-reuse-values keeps it and your other values" .Values.image.repository }}
{{- $scheme := ternary "HTTP" "HTTPS" (empty $tls.clientsSecret) }}
{{- if lt (int .Values.replicas) 3 }}
{{- fail "replicas must be at least 3, because the first three pods are the voters" }}
{{- end }}
{{- $tag := .Values.image.tag }}
{{- if kindIs "float64" $tag }}
{{- if ne $tag (floor $tag) }}
{{- fail "image.tag is a number, which Helm may have changed, as from 1.10 to 1.1: put it in quotes, or give it with --set-string image.tag=TAG" }}
{{- end }}
{{- $tag = int64 $tag }}
{{- end }}
{{- $hasListeners := ((.Values.config).mqttBroker).listen }}
{{- range .Values.env }}
{{- if eq .name "SCALEBUS_MQTT" }}{{ $hasListeners = true }}{{ end }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "scalebus.labels" . | nindent 4 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ int .Values.replicas }}
  # No node is ready alone, so a pod must not wait for the one before it.
  podManagementPolicy: Parallel
  minReadySeconds: 15
  selector: { matchLabels: { app: {{ $name }} } }
  template:
    metadata:
      labels:
        {{- include "scalebus.labels" . | nindent 8 }}
      annotations:
        # A node reads its config file only at its start. It follows the password file, the ACL file and certificates by itself.
        checksum/config: {{ include "scalebus.config" . | sha256sum | quote }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      terminationGracePeriodSeconds: {{ add .Values.drainWaitSeconds 120 }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: { runAsNonRoot: true, fsGroup: 1000, fsGroupChangePolicy: OnRootMismatch, seccompProfile: { type: RuntimeDefault } }
      imagePullSecrets: {{ toJson .Values.image.pullSecrets }}
      nodeSelector: {{ toJson .Values.nodeSelector }}
      tolerations: {{ toJson .Values.tolerations }}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: {{ .Values.spread.zones }}
          labelSelector: { matchLabels: { app: {{ $name }} } }
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: {{ .Values.spread.machines }}
          labelSelector: { matchLabels: { app: {{ $name }} } }
      containers:
        - name: scalebus
          image: {{ printf "%s:%v" $repository ($tag | default .Chart.AppVersion) | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [node, --json, --config, /etc/scalebus/node.yaml]
          env:
            - { name: SCALEBUS_NAME, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: SCALEBUS_LISTEN, value: '{{ $any }}:7700' }
            # Voters need fixed addresses, and only the name of a pod is fixed.
            - { name: SCALEBUS_ADVERTISE, value: '$(SCALEBUS_NAME).{{ $name }}-nodes:7700' }
            - { name: SCALEBUS_SEEDS, value: 'dns:{{ $name }}-nodes:7700' }
            - name: SCALEBUS_REGISTRY
              value: {{ range $at := until 3 }}{{ if $at }},{{ end }}{{ $name }}-{{ $at }}.{{ $name }}-nodes:7700{{ end }}
            - { name: SCALEBUS_KEY, valueFrom: { secretKeyRef: { name: {{ $keys }}, key: key } } }
            - { name: SCALEBUS_ACCEPTED_KEY, valueFrom: { secretKeyRef: { name: {{ $keys }}, key: accepted-key, optional: true } } }
            - { name: SCALEBUS_DATA_KEY, valueFrom: { secretKeyRef: { name: {{ $keys }}, key: data-key } } }
            - { name: SCALEBUS_EARLIER_DATA_KEYS, valueFrom: { secretKeyRef: { name: {{ $keys }}, key: earlier-data-keys, optional: true } } }
            {{- if not $hasListeners }}
            - { name: SCALEBUS_MQTT, value: '{{ include "scalebus.mqttUrl" . }}' }
            {{- end }}
            - { name: SCALEBUS_MQTT_PASSWORDS, value: /run/secrets/scalebus/mqtt-passwords }
            - { name: SCALEBUS_MQTT_ACL, value: /etc/scalebus/mqtt-acl }
            - { name: SCALEBUS_HTTP, value: '{{ $any }}:7780' }
            - { name: SCALEBUS_HTTP_USERS, valueFrom: { secretKeyRef: { name: {{ $keys }}, key: http-users } } }
            {{- if $tls.clientsSecret }}
            - { name: SCALEBUS_HTTP_CERT, value: /run/secrets/clients/tls.crt }
            - { name: SCALEBUS_HTTP_KEY, value: /run/secrets/clients/tls.key }
            {{- end }}
            {{- if $tls.linksSecret }}
            - { name: SCALEBUS_TLS_CERT, value: /run/secrets/links/tls.crt }
            - { name: SCALEBUS_TLS_KEY, value: /run/secrets/links/tls.key }
            - { name: SCALEBUS_TLS_CA, value: /run/secrets/links/ca.crt }
            {{- end }}
            {{- if .Values.monitoring.serviceMonitor }}
            - { name: PROMETHEUS_PASSWORD, valueFrom: { secretKeyRef: { name: {{ $keys }}, key: prometheus-password } } }
            {{- end }}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            - { name: links, containerPort: 7700, protocol: TCP }
            - { name: gossip, containerPort: 7700, protocol: UDP }
            - { name: mqtt, containerPort: {{ include "scalebus.mqttPort" . }} }
            - { name: http, containerPort: 7780 }
            {{- range .Values.ports }}
            - { name: {{ quote .name }}, containerPort: {{ int .port }}, protocol: {{ .protocol | default "TCP" }} }
            {{- end }}
          # Only readiness depends on other nodes. Otherwise the loss of the majority would restart the rest.
          startupProbe: { httpGet: { path: /livez, port: http, scheme: {{ $scheme }} }, periodSeconds: 2, failureThreshold: 150 }
          livenessProbe: { httpGet: { path: /livez, port: http, scheme: {{ $scheme }} }, timeoutSeconds: 5, failureThreshold: 6 }
          readinessProbe: { httpGet: { path: /readyz, port: http, scheme: {{ $scheme }} }, periodSeconds: 2, timeoutSeconds: 2 }
          lifecycle:
            # Waits until the node that was restarted before has its replicas in sync, and DNS has its address. SIGTERM follows in any case.
            preStop: { exec: { command: [sh, -c, 'scalebus drain $SCALEBUS_NAME --wait {{ int .Values.drainWaitSeconds }}s'] } }
          resources: {{ toJson .Values.resources }}
          securityContext: { allowPrivilegeEscalation: false, readOnlyRootFilesystem: true, capabilities: { drop: [ALL] } }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: temporary, mountPath: /tmp }
            - { name: config, mountPath: /etc/scalebus, readOnly: true }
            - { name: secrets, mountPath: /run/secrets/scalebus, readOnly: true }
            {{- if $tls.clientsSecret }}
            - { name: clients, mountPath: /run/secrets/clients, readOnly: true }
            {{- end }}
            {{- if $tls.linksSecret }}
            - { name: links, mountPath: /run/secrets/links, readOnly: true }
            {{- end }}
            {{- range $folder, $_ := .Values.secretMounts }}
            - { name: secret-{{ $folder }}, mountPath: /run/secrets/{{ $folder }}, readOnly: true }
            {{- end }}
      volumes:
        - { name: temporary, emptyDir: {} }
        - { name: config, configMap: { name: {{ $name }} } }
        - name: secrets
          secret:
            secretName: {{ .Values.existingSecret | default (printf "%s-mqtt" $name) }}
            items: [{ key: mqtt-passwords, path: mqtt-passwords }]
        {{- with $tls.clientsSecret }}
        - { name: clients, secret: { secretName: {{ . }} } }
        {{- end }}
        {{- with $tls.linksSecret }}
        - { name: links, secret: { secretName: {{ . }} } }
        {{- end }}
        {{- range $folder, $secret := .Values.secretMounts }}
        - { name: secret-{{ $folder }}, secret: { secretName: {{ quote $secret }} } }
        {{- end }}
  volumeClaimTemplates:
    - metadata: { name: data }
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: {{ .Values.storage.size }} } }
        {{- with .Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
