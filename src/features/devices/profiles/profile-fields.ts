/**
 * The schema of a profile: a device protocol that is written in YAML, and maps MQTT topics and payloads to reports,
 * events, replies and commands. Expressions are in CEL.
 */
import { choice, count, data, duration, fields, list, text } from '../../../config/kinds.ts';

const expression = data({ expected: 'an expression' });

/** What the messages of one topic mean. */
export const topicFields = fields({
  /**
   * `{name}` is one level, `{name...}` one or more; `+` and `#` are as in MQTT. `{device}`, `{product}` and `{via}`
   * name the device and its parent. An entry with only a topic skips its messages.
   */
  topic: text({ required: true, expected: "a topic in quotes, such as 'tele/{device}/STATE'" }),
  /** A condition for this entry. */
  where: expression,
  /** Replaces the payload that the fields below read, as in `fromBase64(value.data)`. */
  payload: expression,
  /** An array of up to 1,000 items. The fields below run for each `item`. */
  each: expression,
  /** The id of the device, if it is not in the topic; up to 128 characters. */
  device: expression,
  /** The id of the device's parent, if it is not in the topic. */
  via: expression,
  /** The time of the measurement: seconds to nanoseconds since 1970, or ISO 8601. */
  time: expression,
  /** Whether the device is online: `true` or `false`. */
  online: expression,
  /** An object of properties. `null` reports nothing. */
  report: expression,
  /** `true` if objects in the report contain only the changed fields. Their other fields keep their latest values. */
  partial: expression,
  /** The name of an event. */
  event: expression,
  /** The data of the event. @defaultValue `value` */
  data: expression,
  /**
   * A value that detects repeated events, such as a counter. The event is emitted only if the value differs from that
   * of the previous message with the same topic and device.
   */
  changed: expression,
  /**
   * `true` if the message repeats known state. Like a retained message, it neither counts as device activity nor
   * produces an event.
   */
  retained: expression,
  /**
   * The id of the command that this message replies to, or `next` for a device that sends no ids. With `next`, commands
   * are sent one at a time, and the next matching message is taken as the reply, even if something else, such as a
   * button press, caused it.
   */
  reply: expression,
  /** The result of the command. @defaultValue `value` */
  output: expression,
  /** Why the command failed. `null`, `false`, 0 and an empty string mean success. */
  error: expression,
  /** `true` if further parts of the reply follow. The result is then an array of all parts. */
  more: expression,
});

/** How some commands are sent. */
export const profileCommandFields = fields({
  /**
   * The topic of the command. It can use `{product}`, `{device}`, `{via}`, `{name}`, `{id}`, and the names from the
   * topics of the device's last messages.
   */
  topic: text({ required: true, expected: "a topic in quotes, such as 'cmnd/{device}/{name}'" }),
  /** A condition, such as `name == "read"`. */
  where: expression,
  /** Strings and bytes are sent as they are, other values as JSON. @defaultValue `input` */
  payload: expression,
  /** How a reply is matched to its command. @defaultValue derived from `topics` */
  reply: choice(['id', 'next', 'none']),
  /** The quality of service of MQTT. */
  qos: count({ min: 0, max: 1, defaultValue: 1 }),
  /** Timeout for the reply. */
  timeoutMs: duration(),
});

/** The topics and payloads of a family of devices. */
export const profileFields = fields({
  /** The product of the devices, if their topics do not have it. */
  product: text(),
  /** The product of their parents, such as gateways. @defaultValue that of the child */
  viaProduct: text(),
  /** A device is online for this time after each message. */
  onlineForMs: duration(),
  /** How incoming messages are decoded. The first matching entry is used. */
  topics: list(topicFields, { single: true }),
  /** How commands are sent. The first matching entry is used. */
  commands: list(profileCommandFields, { single: true }),
  /** More entries of `commands`, which come after those. */
  command: list(profileCommandFields, { single: true, isOld: true }),
  /**
   * Additional topic filters that devices may subscribe to on a gateway without a broker. On a broker, matching topics
   * may belong to any device of the product.
   */
  ignore: list(text(), { single: true }),
});
