/**
 * Attaches the MessagePack bytes of a long value to the message that contains it. The value can then be encoded
 * beforehand, in slices that do not block the event loop. Encoding the message later only has to write its small
 * remainder around those bytes.
 */
import { finishNow } from '../../base/time/slices.ts';
import { type PackedPart, packInSlices } from './sliced-writer.ts';

const partsByMessage = new WeakMap<object, PackedPart>();

/**
 * Records that `value`, which is `message` or a part of it, has already been encoded to `bytes` by `packInSlices`.
 * Returns `message`. The rest of the message MUST be small, and plain data.
 *
 * `takePackedPart` MUST remove the record before user code gets the message. That code may modify the value and forward
 * the message, which would then be sent with the old bytes.
 */
export function withPackedPart<Message>(message: Message, value: unknown, bytes: Uint8Array | undefined): Message {
  if (bytes !== undefined && typeof message === 'object' && message !== null) {
    partsByMessage.set(message, { value, bytes });
  }
  return message;
}

/**
 * Encodes a result of `withPackedPart`, and reuses the bytes of its encoded part. Returns `undefined` for all other
 * values.
 */
export function packAroundPart(message: unknown): Uint8Array | undefined {
  const part = typeof message === 'object' && message !== null ? partsByMessage.get(message) : undefined;
  if (part === undefined) return undefined;
  return part.value === message ? part.bytes : finishNow(packInSlices(message, part))?.bytes;
}

/** Removes the entry that `withPackedPart` has recorded for a message, and returns its bytes. */
export function takePackedPart(message: unknown): Uint8Array | undefined {
  if (typeof message !== 'object' || message === null) return undefined;
  const part = partsByMessage.get(message);
  if (part !== undefined) partsByMessage.delete(message);
  return part?.bytes;
}
