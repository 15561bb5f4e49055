# yaml-language-server: $schema=node_modules/scalebus/dist/schemas/config.json
name: main
listen: 127.0.0.1:7700
data: data/main
# This node looks for no others.
seeds: []

# The cluster key lets nodes in. The data key encrypts stored secrets: keep a copy of it.
key: !file secrets/cluster-key
dataKeyFile: secrets/data-key

# The console.
http: 127.0.0.1:7780

mqtt: 127.0.0.1:1883
mqttBroker:
  # A device logs in as product/id with its own password, and can use only its own topics.
  logins: [{ kind: devices }]
  quotas: { connectionsMax: 10, sessionsMax: 10 }

load: [services/boilers.mjs]
