import { choice, converted, count, duration, fields, list, map, text } from '../../config/kinds.ts';
import { zoneToOffsets } from '../../base/time/zone-offsets.ts';

const percent = /^(?:100|\d\d?(?:\.\d{1,3})?)\s?%$/;
const clockTime = String.raw`(?:[01]?\d|2[0-3]):[0-5]\d`;

/** The fields of the kind `rollout`. */
export const rolloutResource = fields({
  /** The product whose devices are updated. */
  product: text({ required: true, max: 200, pattern: /^[^/*%]+$/, expected: 'the name of a product' }),
  /** Selects only devices that have all these labels. Names and values must match exactly. */
  labels: map(text({ min: 0, max: 256 }), { max: 20 }),
  /** Only the devices with these ids. */
  devices: list(text({ max: 256 }), { single: true, min: 1, max: 1000 }),
  /** The name of the firmware file stored in the cluster. */
  file: text({ required: true, max: 256 }),
  /** The expected SHA-256 hash of the file, in hexadecimal. @defaultValue its hash when the rollout starts */
  sha256: text({ pattern: /^[\da-f]{64}$/i, expected: '64 hexadecimal digits' }),
  /** The version that a device reports after its update. */
  version: text({ required: true, max: 100 }),
  /** The title in the update order. @defaultValue the name of the file */
  title: text({ max: 256 }),
  /** The update protocol that the devices understand. */
  protocol: choice(['json', 'jetlinks', 'thingsboard', 'tasmota', 'shelly'], { defaultValue: 'json' }),
  /** The property in which a device reports its version. @defaultValue `firmware`, or `current_fw_version` for ThingsBoard */
  property: text({ max: 128 }),
  /**
   * How many devices have received an update order by the end of each wave: a number, a percentage or `all`. A final
   * wave covers the remaining devices.
   */
  waves: list(
    text({
      pattern: /^(?:all|[1-9]\d{0,8}|(?!0+(?:\.0+)?\s?%)(?:100|\d\d?(?:\.\d{1,3})?)\s?%)$/,
      expected: 'a number of devices, a share such as 10%, or all',
    }),
    { defaultValue: ['1%', '10%', 'all'], single: true, min: 1, max: 20 },
  ),
  /** The time between the end of a wave and the next one. */
  wavePauseMs: duration({ defaultValue: '0s', min: 0, max: '30d' }),
  /** Maximum number of devices updating at the same time, from 1 to 1000. */
  atOnce: count({ defaultValue: 100, max: 1000 }),
  /** The rollout halts when a larger share of a wave fails. With `100%` it never halts. */
  failedMax: text({ defaultValue: '5%', pattern: percent, expected: 'a share such as 5%' }),
  /** How long a device has, after its update order, to report the new version. It then counts as failed. */
  timeoutMs: duration({ defaultValue: '30m', min: '1s', max: '2d' }),
  /** The daily window in which update orders are sent, such as `22:00-04:30`. @defaultValue all day */
  hours: text({
    pattern: new RegExp(`^${clockTime}\\s?-\\s?(?:${clockTime}|24:00)$`),
    expected: 'two times such as 22:00-04:30',
  }),
  /** The time zone of `hours`, such as `Europe/Berlin`. */
  timeZone: converted(text({ defaultValue: 'UTC', max: 64 }), (zone) => {
    try {
      zoneToOffsets(zone);
      return zone;
    } catch (cause) {
      throw new Error('give a time zone such as Europe/Berlin', { cause });
    }
  }),
});
