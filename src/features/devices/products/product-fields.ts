/**
 * The schema of a product document. A product is a kind of device, such as `boiler`: its properties, events, commands
 * and settings, and the policies for its devices.
 */
import type { Field } from '../../../config/field.ts';
import {
  boolean,
  choice,
  converted,
  count,
  data,
  duration,
  either,
  fields,
  having,
  lazy,
  list,
  map,
  number,
  text,
} from '../../../config/kinds.ts';
import { zoneToOffsets } from '../../../base/time/zone-offsets.ts';
import { provisioningFields } from '../provisioning/provisioning-fields.ts';

/** The types of values. */
export const valueTypes = ['number', 'integer', 'boolean', 'text', 'time', 'object', 'list', 'any'] as const;

/** A type name, a map with `type`, or the fields of an object. */
const value: Field<unknown, unknown, 'optional'> = having(
  lazy(() => valueForms),
  { expected: 'a type, a map with type, or the fields of an object' },
);

/** A value that is written as a map with `type`. */
export const valueFields = fields({
  /** The type of the value. `time` is milliseconds since 1970, or an ISO 8601 string. */
  type: choice(valueTypes, { required: true }),
  /** A display name. */
  title: text(),
  /** The unit, such as `Cel`. It is never converted. */
  unit: text(),
  /** The minimum value. */
  min: number(),
  /** The maximum value. */
  max: number(),
  /** Maximum length of a string or an array. */
  lengthMax: count(),
  /** The numbers or strings that are allowed. */
  oneOf: list(text(), { single: true }),
  /** The known fields of an object. */
  fields: map(value),
  /** The type of each array item, or of each value of an object with arbitrary keys. */
  items: value,
  /**
   * For a property: the command `write` may set it. For a field of an object, `false` keeps commands from setting it.
   */
  write: boolean(),
  /** For a field of an object: whether it is required. */
  required: boolean(),
});

const valueForms = either([choice(valueTypes), valueFields, map(value)]);

/** An event that devices of a product send. */
export const eventFields = fields({
  /** A display name. */
  title: text(),
  /** The payload of the event. */
  data: value,
});

/** A command that devices of a product understand. */
export const commandFields = fields({
  /** A display name. */
  title: text(),
  /** The input of the command. */
  input: value,
  /** The response of the device. It serves as documentation and is not validated. */
  output: value,
});

/** A request that devices of a product send. */
export const requestFields = fields({
  /** A display name. */
  title: text(),
  /** What the device sends. */
  input: value,
  /** The response of the back end. It serves as documentation and is not validated. */
  output: value,
});

/** A product in a file or a resource. */
export const productFields = fields({
  /** The name of the product, as used in topics. @defaultValue the name of the file */
  name: text(),
  /** The same as `name`, which wins if both are given. */
  product: text({ isOld: true }),
  /** A display name. */
  title: text(),
  /** The thing model of JetLinks or Aliyun, or DTDL 2, as in `!file model.json`. */
  model: data(),
  /** The values that devices report, by name. Without it they are not checked. */
  properties: map(value),
  /** The events that devices send, by name. Without it they are not checked. */
  events: map(eventFields),
  /** The commands that devices understand, by name. Without it they are not checked. */
  commands: map(commandFields),
  /** The requests that devices send, by name. Without it they are not checked. */
  requests: map(requestFields),
  /** The settings that the entry of a device may have, by name. Without it they are not checked. */
  settings: map(value),
  /** Whether a message with an invalid value is accepted and counted, or dropped entirely. @defaultValue `count` */
  ifInvalid: choice(['count', 'refuse']),
  /** What happens to a device that is not in the directory. @defaultValue `refuse` with a login, else `accept` */
  ifUnknown: choice(['accept', 'register', 'refuse']),
  /** What happens to a device whose entry is in a part of the cluster that cannot be reached. @defaultValue `accept` if unknown devices get in without a login, else `refuse` */
  ifUnreachable: choice(['accept', 'refuse']),
  /** A device is online for this time after each message, also without a connection. */
  onlineForMs: duration(),
  /** A connected device is considered silent after this time without a message. */
  silentAfterMs: duration(),
  /** The field of a report, or of the data of an event, that holds its timestamp: seconds to nanoseconds since 1970, or ISO 8601. @defaultValue the time of arrival */
  timeField: text(),
  /** The time zone for `timeField` values that specify none, such as `Europe/Berlin`. @defaultValue `UTC` */
  timeZone: converted(text(), checkZone),
  /**
   * Enables multi-part replies: after a reply with `"more": true`, the command waits for the remaining parts. With
   * `false`, the first reply completes the command.
   * @defaultValue `true`
   */
  replyParts: boolean(),
  /** Allows the product's devices to log in with the MD5 signature of JetLinks. */
  login: choice(['jetlinks']),
  /**
   * The client ids that its devices may use when they log in at a broker. `{device}` is the id of the device, and `*`
   * matches any string.
   * @defaultValue any
   */
  clientIds: list(text(), { single: true }),
  /**
   * Products whose unknown devices are registered automatically as children of a device of this product, when it relays
   * their first message.
   */
  registersChildren: list(text(), { single: true }),
  /** Lets a new device exchange the product's secret for a secret of its own. */
  provisioning: provisioningFields,
});

function checkZone(zone: string): string {
  try {
    zoneToOffsets(zone);
    return zone;
  } catch (cause) {
    throw new Error(`give a time zone such as Europe/Berlin or UTC, not '${zone}'`, { cause });
  }
}
