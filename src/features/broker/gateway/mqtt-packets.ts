/**
 * Checks and converts the contents of MQTT packets for the gateway, the small listener that only connects devices:
 * topics, filters, payloads and user properties.
 */
import { headersBytesMax, headersMax, topicLengthMax, topicSegmentsMax } from '../../../base/limits.ts';
import { isWellFormedFilter } from '../../../io/mqtt/machine/topic-filter.ts';
import type { UserProperty } from '../../../io/mqtt/machine/packets.ts';

/** The supported MQTT versions by their protocol level: 4 is MQTT 3.1.1, 5 is MQTT 5. */
export type MqttVersion = 4 | 5;

/** Wraps the bytes in a `Buffer` without copying, because user-defined protocols call `Buffer` methods. */
export function bytesToPayload(bytes: Uint8Array): Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
}

/**
 * Whether a string from a packet has no control characters (MQTT 5, 1.5.4) and no U+FFFD. A lenient decoder substitutes
 * U+FFFD for invalid UTF-8, and real strings do not contain it.
 */
export function isCleanString(text: string): boolean {
  return !/[\u0000-\u001f\u007f\ufffd]/.test(text);
}

/**
 * Checks the topic of a PUBLISH in a single pass, because this runs for every message.
 * - `violation`: MQTT forbids the topic (3.1.1 and 5, 3.3.2.1 and 4.7), so the connection must end.
 * - `refused`: MQTT allows it, but it has control characters or exceeds our topic limits.
 */
export function classifyTopic(topic: string): 'valid' | 'refused' | 'violation' {
  if (topic === '') return 'violation';
  let levels = 1;
  let isRefused = topic.length > topicLengthMax;
  for (let index = 0; index < topic.length; index += 1) {
    const code = topic.charCodeAt(index);
    // Fast path for letters, digits and the other printable ASCII characters above the slash.
    if (code > slash && code < 0x7f) continue;
    if (code === slash) levels += 1;
    // The wildcards `+` and `#`, the null character, and the replacement for invalid UTF-8.
    else if (code === 0x2b || code === 0x23 || code === 0 || code === 0xfffd) return 'violation';
    else if (code < 0x20 || code === 0x7f) isRefused = true;
  }
  return isRefused || levels > topicSegmentsMax ? 'refused' : 'valid';
}

const slash = 0x2f;

/** Whether a message on a topic can be accepted. */
export function isPublishTopic(topic: string): boolean {
  return classifyTopic(topic) === 'valid';
}

/** Whether a topic filter is well formed (MQTT 5, 4.7.1) and within the limits of our topics. */
export function isTopicFilter(filter: string): boolean {
  return isWithinTopicLimits(filter) && isCleanString(filter) && isWellFormedFilter(filter);
}

/**
 * Converts user properties to headers. If a name appears several times, its last value wins. Properties that exceed the
 * header limits or contain control characters are omitted, and counted in `dropped`. Space for one header is reserved,
 * because rules add one.
 */
export function propertiesToHeaders(properties: readonly UserProperty[] | undefined): {
  readonly headers: Readonly<Record<string, string>>;
  readonly dropped: number;
} {
  if (properties === undefined) return noProperties;
  const entries: [string, string][] = [];
  let bytes = 0;
  let dropped = 0;
  for (const [name, value] of new Map(properties)) {
    // An upper bound: a UTF-16 code unit takes at most 3 bytes in UTF-8.
    const size = 3 * (name.length + value.length);
    const fits = entries.length < headersMax - 1 && bytes + size <= headersBytesMax - reservedBytes;
    if (name !== '' && fits && isCleanString(name) && isCleanString(value)) {
      entries.push([name, value]);
      bytes += size;
    } else dropped += 1;
  }
  return { headers: Object.fromEntries(entries), dropped };
}

const noProperties = { headers: Object.freeze({}), dropped: 0 };

/** Largest size of the header that a rule adds. */
const reservedBytes = 64;

function isWithinTopicLimits(topic: string): boolean {
  if (topic.length === 0 || topic.length > topicLengthMax) return false;
  let levels = 1;
  for (let index = 0; index < topic.length; index += 1) if (topic.charCodeAt(index) === 0x2f) levels += 1;
  return levels <= topicSegmentsMax;
}
