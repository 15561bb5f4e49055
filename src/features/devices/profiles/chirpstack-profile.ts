/**
 * The built-in profile (a device protocol written in YAML) for the MQTT integration of the LoRaWAN network server
 * ChirpStack 4, with JSON payloads. A device is named by its EUI.
 *
 * The first matching entry wins, and `value` is the parsed payload. An uplink is reported as its decoded object, or
 * else as its raw data. One with neither carries only MAC commands, and just marks the device as online. An entry with
 * only a topic skips its messages.
 */
export const chirpStack = `product: chirpstack
onlineFor: 25h
topics:
  - topic: application/{application}/device/{device}/event/up
    where: has(value.object) && type(value.object) == map
    time: value.?time
    report: value.object
  - topic: application/{application}/device/{device}/event/up
    where: has(value.data) && value.data != ""
    time: value.?time
    report:
      fPort: value.?fPort
      data: value.data
  # It has only commands for the network server.
  - topic: application/{application}/device/{device}/event/up
    online: true
  - topic: application/{application}/device/{device}/event/status
    time: value.?time
    report:
      margin: value.?margin.orValue(0)
      batteryLevel: >-
        value.?batteryLevelUnavailable.orValue(false) || value.?externalPowerSource.orValue(false)
        ? dyn(null) : value.?batteryLevel.orValue(0)
  # A gateway has sent a downlink. That is no sign of life of the device.
  - topic: application/+/device/+/event/txack
  - topic: application/{application}/device/{device}/event/{what}
    time: value.?time
    event: what
  - topic: application/+/device/+/command/+
commands:
  # A device listens only after its next uplink, so a command is done when the broker has it.
  - where: name == "down"
    topic: application/{application}/device/{device}/command/down
    payload: 'merge(merge({"fPort": dyn(1), "confirmed": dyn(false)}, input), {"devEui": device})'
    reply: none
`;
