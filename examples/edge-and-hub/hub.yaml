# yaml-language-server: $schema=node_modules/scalebus/dist/schemas/config.json
name: hub
listen: 127.0.0.1:7700
seeds: []
data: data/hub
registry: true
key: ${HUB_CLUSTER_KEY}
dataKey: ${HUB_DATA_KEY}
# A history of the same name at the edge sends all its readings here.
history: true
accounts:
  hall1:
    key: ${HALL1_PASSWORD}
    # The hub sees the devices of the hall, and can command them.
    publish: [/device/**]
    answer: [/device/*/*/command/*]
    # The device boiler/sim-1 of this hall is boiler/hall1/sim-1 here, so other halls can use the same ids.
    prefix: /hall1
