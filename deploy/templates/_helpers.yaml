{{/* It contains "scalebus", as the alert for a node that is down expects. Kubernetes allows 52 characters for a StatefulSet. */}}
{{- define "scalebus.name" -}}
{{- if contains "scalebus" .Release.Name -}}
{{ .Release.Name | trunc 52 | trimSuffix "-" }}
{{- else -}}
{{ .Release.Name | trunc 43 | trimSuffix "-" }}-scalebus
{{- end -}}
{{- end -}}

{{- define "scalebus.labels" -}}
app: {{ include "scalebus.name" . }}
app.kubernetes.io/name: scalebus
app.kubernetes.io/instance: {{ .Release.Name | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}

{{- define "scalebus.keysSecret" -}}
{{ .Values.existingSecret | default (printf "%s-keys" (include "scalebus.name" .)) }}
{{- end -}}

{{- define "scalebus.mqttPort" -}}
{{ if .Values.tls.clientsSecret }}8883{{ else }}1883{{ end }}
{{- end -}}

{{- define "scalebus.mqttUrl" -}}
{{ if .Values.tls.clientsSecret }}mqtts://{{ end }}{{ ternary "[::]" "0.0.0.0" .Values.ipv6 }}:{{ include "scalebus.mqttPort" . }}
{{- end -}}

{{/* The config file of a node. */}}
{{- define "scalebus.config" -}}
{{- /* A node warns of a file without any field. */ -}}
{{- $own := dict "resources" (dict) -}}
{{- if .Values.tls.clientsSecret -}}
{{- $_ := set $own "mqttBroker" (dict "tls" (dict "cert" "/run/secrets/clients/tls.crt" "key" "/run/secrets/clients/tls.key")) -}}
{{- end -}}
{{- if .Values.monitoring.serviceMonitor -}}
{{- $_ := set $own "accounts" (dict "prometheus" (dict "key" "${PROMETHEUS_PASSWORD}" "view" (list "metrics"))) -}}
{{- end -}}
{{- $config := mergeOverwrite $own (deepCopy (.Values.config | default dict)) -}}
{{- with ($config.mqttBroker).listen -}}
{{- /* The Services lead to the chart's port, so it always has a listener. */ -}}
{{- $listeners := ternary . (list .) (kindIs "slice" .) -}}
{{- $missing := list (include "scalebus.mqttUrl" $) -}}
{{- range $listeners -}}
{{- $url := . -}}
{{- if kindIs "map" . }}{{ $url = .url }}{{ end -}}
{{- if regexMatch (printf ":%s(/|$)" (include "scalebus.mqttPort" $)) (toString $url) }}{{ $missing = list }}{{ end -}}
{{- end -}}
{{- $_ := set $config.mqttBroker "listen" (concat $missing $listeners) -}}
{{- end -}}
{{ toYaml $config }}
{{- end -}}

{{/* The password file in Base64. Running nodes follow it, so an upgrade without the value must not empty it. */}}
{{- define "scalebus.passwords" -}}
{{- $stored := lookup "v1" "Secret" .Release.Namespace (printf "%s-mqtt" (include "scalebus.name" .)) -}}
{{ .Values.mqtt.passwords | b64enc | default (dig "data" "mqtt-passwords" "" $stored) }}
{{- end -}}
