# yaml-language-server: $schema=node_modules/scalebus/dist/schemas/config.json
name: hall1
# An edge is a cluster of its own. It only dials out, so it works behind NAT.
label: hall1
listen: 127.0.0.1:7800
seeds: []
data: data/hall1
edge:
  hub: [127.0.0.1:7700]
  key: ${HALL1_PASSWORD}
# It keeps each reading on its disk until the hub has it.
history: true
# This broker has no login, so only programs on this machine may use it.
mqtt: 127.0.0.1:1883
mqttBroker:
  devices: { acknowledge: handled }
