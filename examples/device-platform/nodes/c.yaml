# yaml-language-server: $schema=../node_modules/scalebus/dist/schemas/config.json
name: c
listen: 127.0.0.1:7702
data: ../data/c
# For three machines, replace each 127.0.0.1 by the address of the machine.
seeds: [127.0.0.1:7700, 127.0.0.1:7701, 127.0.0.1:7702]
# The first node waits this long for a second one, before it warns that it is alone.
joinTimeout: 30s
# The voters. All data is on three nodes, and two of them must run.
registry: [127.0.0.1:7700, 127.0.0.1:7701, 127.0.0.1:7702]

# The cluster key lets nodes in. The data key encrypts stored secrets: keep a copy of it.
key: !file ../secrets/cluster-key
dataKeyFile: ../secrets/data-key

# The console.
http: 127.0.0.1:7782

mqtt: 127.0.0.1:1885
mqttBroker:
  # A device logs in as product/id with its own password, and can use only its own topics.
  logins: [{ kind: devices }]
  quotas: { connectionsMax: 10, sessionsMax: 10 }

load: [../services/boilers.mjs]
