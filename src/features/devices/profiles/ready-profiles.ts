const tasmota = `product: tasmota
topics:
  - topic: tele/{device}/LWT
    online: text == "Online"
  - topic: tele/{device}/{what}
    where: what == "SENSOR" || what == "STATE"
    report: value
  - topic: tele/{device}/{what}
    event: what
  # It follows RESULT, so it must not answer the next command.
  - topic: stat/{device}/{what}
    where: what.startsWith("POWER") && type(value) != map
    report: '{what: text}'
  - topic: stat/{device}/{what}
    where: type(value) != map
    event: what
  - topic: stat/{device}/+
    where: has(value.Command)
    reply: next
    error: value
  - topic: stat/{device}/{what}
    where: what.startsWith("STATUS")
    report: value.?StatusSNS.or(value.?StatusSTS)
    reply: next
  - topic: stat/{device}/+
    report: value
    reply: next
commands:
  - where: name == "read"
    topic: cmnd/{device}/Status
    payload: 10
  # Tasmota answers each command of a backlog by itself.
  - where: name == "write" && input.all(key, !(key + string(input[key])).contains(";"))
    topic: cmnd/{device}/Backlog
    payload: input.map(key, key + " " + string(input[key])).join("; ")
    reply: none
  - where: name != "write"
    topic: cmnd/{device}/{name}
    timeout: 3s
`;

const zigbee2mqtt = `product: zigbee2mqtt
topics:
  - topic: zigbee2mqtt/bridge/state
    device: '"bridge"'
    online: '(type(value) == map ? value.state : text) == "online"'
  - topic: zigbee2mqtt/bridge/event
    device: '"bridge"'
    event: value.type
    data: value.data
  - topic: zigbee2mqtt/bridge/response/#
    device: '"bridge"'
    reply: value.?transaction
    output: value.data
    error: value.?error
  - topic: zigbee2mqtt/bridge/#
  - topic: zigbee2mqtt/{device...}/set
  - topic: zigbee2mqtt/{device...}/set/+
  - topic: zigbee2mqtt/{device...}/get
  - topic: zigbee2mqtt/{device...}/get/+
  - topic: zigbee2mqtt/{device...}/availability
    via: '"bridge"'
    online: '(type(value) == map ? value.state : text) == "online"'
  - topic: zigbee2mqtt/{device...}
    where: type(value) == map
    via: '"bridge"'
    report: value
    event: value.?action
    reply: next
  # Single values, such as NAME/action, repeat the JSON.
  - topic: zigbee2mqtt/#
commands:
  - where: device == "bridge"
    topic: zigbee2mqtt/bridge/request/{name...}
    payload: 'merge(input == null ? {} : input, {"transaction": id})'
    reply: id
  - where: name == "read"
    topic: zigbee2mqtt/{device...}/get
    payload: 'toMap(input == null ? ["state"] : input, "")'
    reply: next
  - topic: zigbee2mqtt/{device...}/set
    payload: 'name == "write" || name == "set" ? input : {name: input}'
    reply: next
`;

const shelly = `# Generation 1
product: shelly
topics:
  - topic: shellies/{device}/online
    online: text == "true"
  - topic: shellies/{path...}/command
  - topic: shellies/{path...}/command/+
  - topic: shellies/{path...}/set
  - topic: shellies/{device}/{what}
    where: what == "announce" || what == "info"
    event: what
  - topic: shellies/{device}/input_event/{channel}
    event: value.event
    data: 'merge(value, {"channel": int(channel)})'
  - topic: shellies/{device}/sensor/{what}
    report: '{what: value}'
  - topic: shellies/{device}/{path...}
    report: '{path.split("/").join("_"): text == "on" || text == "off" ? dyn(text == "on") : value}'
commands:
  - where: name == "read"
    topic: shellies/{device}/command
    payload: '"update"'
  - where: name.contains("/") && type(input) == map
    topic: shellies/{device}/{name...}/set
  - where: name.contains("/")
    topic: shellies/{device}/{name...}/command
    payload: 'type(input) == bool ? (input ? "on" : "off") : input'
ignore: [shellies/#]
---
# Generation 2 and later
product: shelly
topics:
  - topic: '{device}/online'
    where: type(value) == bool
    online: value
  - topic: '{device}/events/rpc'
    where: value.method == "NotifyEvent"
    each: value.params.events
    event: item.event
  - topic: '{device}/events/rpc'
    report: without(value.params, "ts")
  - topic: '{device}/status/{component}'
    where: type(value) == map
    report: '{component: value}'
  # The device answers on the topic that "src" names.
  - topic: '{device}/scalebus/rpc'
    reply: value.id
    output: value.?result
    error: value.?error
commands:
  - topic: '{device}/rpc'
    payload:
      id: id
      src: device + "/scalebus"
      method: 'name == "read" ? "Shelly.GetStatus" : name'
      params: 'name == "read" ? dyn(null) : input'
ignore: [+/command/#]
`;

const thingsStack = `product: things-stack
onlineFor: 25h
topics:
  - topic: v3/{application}/devices/{device}/up
    where: has(value.uplink_message.decoded_payload)
    report: value.uplink_message.decoded_payload
  - topic: v3/{application}/devices/{device}/up
    where: has(value.uplink_message.frm_payload)
    report:
      f_port: value.uplink_message.?f_port
      frm_payload: value.uplink_message.frm_payload
  - topic: v3/{application}/devices/{device}/up
    online: true
  - topic: v3/{application}/devices/{device}/join
    event: '"join"'
    data: value.end_device_ids
  # A device listens only after its next uplink, so a command is done when the server has queued it.
  - topic: v3/{application}/devices/{device}/down/{what}
    where: what == "queued" || what == "failed"
    each: >-
      (what == "queued" ? value.downlink_queued : value.downlink_failed.downlink)
      .?correlation_ids.orValue([]).filter(id, id.startsWith("scalebus:"))
    reply: item.substring(9)
    output: what
    error: value.?downlink_failed.?error
    event: 'what == "failed" ? "down-failed" : ""'
    data: value
  - topic: v3/{application}/devices/{device}/down/{what}
    where: what in ["sent", "ack", "nack"]
    event: '"down-" + what'
  - topic: v3/+/devices/+/down/+
commands:
  - where: name == "push" || name == "replace"
    topic: v3/{application}/devices/{device}/down/{name}
    qos: 0
    payload:
      downlinks:
        - 'merge(merge({"f_port": 1}, input), {"correlation_ids": ["scalebus:" + id]})'
`;

/** The YAML of the profiles that come with scalebus. `scalebus protocol show` prints it, as a start for a user's own. */
export const readyProfiles: ReadonlyMap<string, string> = new Map([
  ['tasmota', tasmota],
  ['zigbee2mqtt', zigbee2mqtt],
  ['shelly', shelly],
  ['things-stack', thingsStack],
]);
