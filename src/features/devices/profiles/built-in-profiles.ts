/**
 * The built-in profiles for Tasmota, Zigbee2MQTT, Shelly and The Things Stack. A profile is a device protocol written
 * in YAML: `topics` maps MQTT messages to reports, events and replies, and `commands` maps commands to MQTT messages.
 * Most values are CEL expressions, in which `value` is the parsed payload and `text` the payload as a string.
 *
 * The first matching entry wins, and an entry with only a topic skips its messages. `reply: next` treats the next
 * matching message as the reply to a command, for devices that send no ids. `profile-fields.ts` documents all fields.
 */
import { chirpStack } from './chirpstack-profile.ts';

/**
 * Returns the Tasmota profile. `fullTopic` is Tasmota's FullTopic setting, such as `%prefix%/%topic%/`. `condition` is
 * an optional condition on the last topic level, `what`.
 */
function tasmota(fullTopic: string, condition = ''): string {
  const [tele, stat, cmnd] = ['tele', 'stat', 'cmnd'].map((prefix) =>
    fullTopic.replace('%prefix%', prefix).replace('%topic%', '{device}').replace(/\/$/, ''),
  );
  const andCondition = condition === '' ? '' : ` && ${condition}`;
  const whereLine = condition === '' ? '' : `\n    where: ${condition}`;
  return `product: tasmota
topics:
  - topic: '${tele}/LWT'
    # Older builds translate the word.
    online: text in ["Online", "online", "Aktywny", "Connecté", "Çevirimiçi", "מחובר"]
  - topic: '${tele}/{what}'
    where: what == "SENSOR" || what == "STATE"
    report: withChannels(value)
  - topic: '${tele}/{what}'${whereLine}
    event: what
  # It follows RESULT, so it must not answer the next command.
  - topic: '${stat}/{what}'
    where: what.startsWith("POWER") && type(value) != map
    report: '{what: text}'
  - topic: '${stat}/{what}'
    where: type(value) != map${andCondition}
    event: what
  - topic: '${stat}/{what}'
    where: type(value) == map && has(value.Command)${andCondition}
    reply: next
    error: value
  - topic: '${stat}/{what}'
    where: what.startsWith("STATUS") && type(value) == map
    report: withChannels(value.?StatusSNS.or(value.?StatusSTS).orValue(null))
    reply: next
  - topic: '${stat}/{what}'${whereLine}
    report: value
    reply: next
commands:
  - where: name == "read"
    topic: '${cmnd}/Status'
    payload: 10
  # Tasmota answers each command of a backlog by itself.
  - where: name == "write" && input.all(key, !(key + string(input[key])).contains(";"))
    topic: '${cmnd}/Backlog'
    payload: input.map(key, key + " " + string(input[key])).join("; ")
    reply: none
  - where: name != "write"
    topic: '${cmnd}/{name}'
    timeout: 3s
# Tasmota takes a command from each topic below this one.
ignore: ['${cmnd?.replace('{device}', '+')}/#']
`;
}

/** Returns the Zigbee2MQTT profile for a base topic. The bridge is the parent (`via`) of all its devices. */
function zigbee2mqtt(base: string): string {
  // Each base topic has its own bridge.
  const bridge = base === 'zigbee2mqtt' ? 'bridge' : `${base}/bridge`;
  return `product: zigbee2mqtt
topics:
  - topic: ${base}/bridge/state
    device: '"${bridge}"'
    online: '(type(value) == map ? value.state : text) == "online"'
  - topic: ${base}/bridge/event
    device: '"${bridge}"'
    event: value.type
    data: value.data
  - topic: ${base}/bridge/response/#
    device: '"${bridge}"'
    reply: value.?transaction
    output: value.data
    error: value.?error
  # A device of this list is online while the bridge is, unless its availability denies it.
  - topic: ${base}/bridge/devices
    each: value.filter(one, one.type != "Coordinator" && !one.?disabled.orValue(false)).map(one, one.friendly_name)
    device: item
    via: '"${bridge}"'
    online: true
    retained: true
  - topic: ${base}/bridge/#
  - topic: ${base}/{device...}/set
  - topic: ${base}/{device...}/set/+
  - topic: ${base}/{device...}/get
  - topic: ${base}/{device...}/get/+
  - topic: ${base}/{device...}/availability
    via: '"${bridge}"'
    online: '(type(value) == map ? value.state : text) == "online"'
  - topic: ${base}/{device...}
    where: type(value) == map
    via: '"${bridge}"'
    report: value
    event: value.?action
    reply: next
  # Single values, such as NAME/action, repeat the JSON.
  - topic: ${base}/#
commands:
  - where: device == "${bridge}"
    topic: ${base}/bridge/request/{name...}
    payload: 'merge(input == null ? {} : input, {"transaction": id})'
    reply: id
  - where: name == "read"
    topic: ${base}/{device...}/get
    payload: 'toMap(input == null ? ["state"] : input, "")'
    reply: next
  - topic: ${base}/{device...}/set
    payload: 'name == "write" || name == "set" ? input : {name: input}'
    reply: next
`;
}

/**
 * Returns the expression for the time of a Shelly message. A small `ts` is ignored, because it means that the device
 * has not set its clock.
 */
function shellyTime(objectPath: string): string {
  return `'has(${objectPath}.ts) && type(${objectPath}.ts) == double && ${objectPath}.ts > 1000000000.0 ? ${objectPath}.ts : dyn(null)'`;
}

/**
 * Returns the profile for Shelly generation 2 and later. `prefix` is empty, or the topic levels before the device name,
 * with a trailing slash.
 */
function shellyGen2(prefix: string): string {
  return `product: shelly
topics:
  - topic: '${prefix}{device}/online'
    where: type(value) == bool
    online: value
  - topic: '${prefix}{device}/events/rpc'
    where: value.method == "NotifyEvent"
    each: value.params.events
    time: ${shellyTime('item')}
    event: item.event
  - topic: '${prefix}{device}/events/rpc'
    time: ${shellyTime('value.params')}
    report: without(value.params, "ts")
    partial: value.method == "NotifyStatus"
  - topic: '${prefix}{device}/status/{component}'
    where: type(value) == map
    report: '{component: value}'
  # The device answers on the topic that "src" names.
  - topic: '${prefix}{device}/scalebus/rpc'
    reply: value.id
    output: value.?result
    error: value.?error
commands:
  - topic: '${prefix}{device}/rpc'
    payload:
      id: id
      src: '${prefix && `"${prefix}" + `}device + "/scalebus"'
      method: 'name == "read" ? "Shelly.GetStatus" : name'
      params: 'name == "read" ? dyn(null) : input'
ignore: ['${prefix}+/command/#']
`;
}

const shelly = `# Generation 1
product: shelly
topics:
  - topic: shellies/{device}/online
    online: text == "true"
  # A later generation with the prefix shellies/NAME
  - topic: shellies/{device}/events/rpc
    where: value.method == "NotifyEvent"
    each: value.params.events
    time: ${shellyTime('item')}
    event: item.event
  - topic: shellies/{device}/events/rpc
    time: ${shellyTime('value.params')}
    report: without(value.params, "ts")
    partial: value.method == "NotifyStatus"
  - topic: shellies/{device}/status/{component}
    where: type(value) == map
    report: '{component: value}'
  - topic: shellies/{device}/scalebus/rpc
    reply: value.id
    output: value.?result
    error: value.?error
  - topic: shellies/{device}/rpc
  - topic: shellies/{path...}/command
  - topic: shellies/{path...}/command/+
  - topic: shellies/{path...}/set
  - topic: shellies/{device}/{what}
    where: what == "announce" || what == "info"
    event: what
  - topic: shellies/{device}/input_event/{channel}
    event: value.event
    # Each status update repeats the last press.
    changed: value.?event_cnt
    data: 'merge(value, {"channel": int(channel)})'
  - topic: shellies/{device}/sensor/{what}
    report: '{what: value}'
  - topic: shellies/{device}/{path...}
    report: '{path.split("/").join("_"): text == "on" || text == "off" ? dyn(text == "on") : value}'
commands:
  - where: name == "read"
    topic: shellies/{device}/command
    payload: '"update"'
    reply: none
  - where: name.contains("/") && type(input) == map
    topic: shellies/{device}/{name...}/set
    reply: none
  - where: name.contains("/")
    topic: shellies/{device}/{name...}/command
    payload: 'type(input) == bool ? (input ? "on" : "off") : input'
    reply: none
  - where: name.contains(".")
    topic: shellies/{device}/rpc
    payload: { id: id, src: '"shellies/" + device + "/scalebus"', method: name, params: input }
ignore: [shellies/#]
---
# Generation 2 and later
${shellyGen2('')}`;

const thingsStack = `product: things-stack
onlineFor: 25h
topics:
  - topic: v3/{application}/devices/{device}/up
    where: has(value.uplink_message.decoded_payload)
    time: value.?received_at
    report: value.uplink_message.decoded_payload
  - topic: v3/{application}/devices/{device}/up
    where: has(value.uplink_message.frm_payload)
    time: value.?received_at
    report:
      f_port: value.uplink_message.?f_port
      frm_payload: value.uplink_message.frm_payload
  - topic: v3/{application}/devices/{device}/up
    online: true
  - topic: v3/{application}/devices/{device}/join
    time: value.?received_at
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

/**
 * Condition for the FullTopic `%topic%/%prefix%/`. Such topics can begin with anything, so only Tasmota's own message
 * names are accepted.
 */
const tasmotaWords = 'what.matches("^(RESULT|INFO[1-3]|UPTIME|MARGINS)$")';

/** The YAML of the built-in profiles. `scalebus protocol show` prints it as a starting point for a custom profile. */
export const builtInProfiles: ReadonlyMap<string, string> = new Map([
  [
    'tasmota',
    `${tasmota('%prefix%/%topic%/')}---\n# The other usual FullTopic\n${tasmota('%topic%/%prefix%/', tasmotaWords)}`,
  ],
  ['zigbee2mqtt', zigbee2mqtt('zigbee2mqtt')],
  ['shelly', shelly],
  ['things-stack', thingsStack],
  ['chirpstack', chirpStack],
]);

/**
 * The profiles that take a setting, as in `zigbee2mqtt:attic`. The caller must have validated the setting as topic
 * levels.
 */
export const profilesWithSetting: ReadonlyMap<string, (setting: string) => string> = new Map([
  ['tasmota', (fullTopic: string) => tasmota(fullTopic)],
  ['zigbee2mqtt', zigbee2mqtt],
  ['shelly', (prefix: string) => shellyGen2(`${prefix}/`)],
  ['things-stack', (product: string) => thingsStack.replace('things-stack', `'${product}'`)],
]);
