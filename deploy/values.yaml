# The values of the Helm chart. docs/guide/kubernetes.md explains them.
image:
  # There is no published image. Build the Dockerfile, push it to your registry, and name it here.
  repository: ''
  # Empty means the appVersion of the chart. Put it in quotes, or give it with --set-string, because Helm changes numbers.
  tag: ''
  pullPolicy: IfNotPresent
  # Such as [{ name: my-registry }].
  pullSecrets: []

# At least 3. The first three pods are the voters.
replicas: 3

# Your own Secret, with the fields key, data-key, http-users and mqtt-passwords. The ServiceMonitor also needs prometheus-password.
# While a key changes, it may have accepted-key and earlier-data-keys.
# Empty means that the chart generates the keys at the first install. Do not leave it empty with helm template or Argo CD.
existingSecret: ''

mqtt:
  # The text of a password file of mosquitto. Empty keeps the stored file. Not used with existingSecret.
  passwords: ''
  # The text of an ACL file. Empty means mqtt-acl.txt, which gives each device only its own topics.
  acl: ''

# Names of Secrets with tls.crt and tls.key, as cert-manager writes them.
tls:
  # For the links between nodes. It also needs ca.crt, and the certificate must have the name of each pod.
  linksSecret: ''
  # For MQTT, which then has the port 8883, and for the console.
  clientsSecret: ''

# Listens on IPv6 as well as IPv4. Pods without an IPv4 address need it.
ipv6: false

# Further fields of the config file of each node. The variables of the pod win over them.
# mqttBroker.listen adds listeners. One on the chart's MQTT port replaces the chart's listener.
config: {}

# Further variables of each node, as in a container.
env: []

# Further ports for devices and clients, such as [{ name: websocket, port: 8083 }, { name: coap, port: 5683, protocol: UDP }].
ports: []

# Further Secrets, by their folder in /run/secrets, such as { rules: my-rule-secrets, bridges: my-bridge-secrets }.
secretMounts: {}

service:
  # LoadBalancer or NodePort adds the Service NAME-devices, for devices outside Kubernetes. It leads only to MQTT and the further ports, and not to the console.
  type: ClusterIP
  # For that Service.
  annotations: {}
  # With Local, a node sees the address of each client, but only machines with a ready pod take connections.
  externalTrafficPolicy: Cluster

# A local disk or a block volume, never a network file system. Kubernetes refuses a later change of these.
storage:
  size: 20Gi
  className: ''

# No CPU limit: a throttled node looks dead to the others.
resources:
  requests: { cpu: '1', memory: 2Gi }
  limits: { memory: 2Gi }

# How long a pod that is to stop waits until all data has an in-sync replica elsewhere, and the other voters can be dialed.
drainWaitSeconds: 60

# ScheduleAnyway prefers to spread the pods. With DoNotSchedule, a pod waits rather than joins a fuller zone or machine.
spread:
  zones: ScheduleAnyway
  machines: ScheduleAnyway
nodeSelector: {}
tolerations: []
podAnnotations: {}

# These need the Prometheus Operator.
monitoring:
  serviceMonitor: false
  # The alerts cover all clusters that a Prometheus scrapes, so turn them on in only one release.
  alerts: false
  # The labels by which your Prometheus selects both, such as { release: kube-prometheus-stack }.
  labels: {}
  # With tls.clientsSecret: how Prometheus checks that certificate, such as { serverName: mqtt.example.com }.
  tlsConfig: {}
