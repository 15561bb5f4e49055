import { finishNow } from '../../base/time/slices.js';
import { type PackedPart, packInSlices } from './sliced-writer.js';

const parts = new WeakMap<object, PackedPart>();

/**
 * Notes that `value` is `message` or lies in it, and that `packInSlices` has made `bytes` of it. The rest of the message MUST be small, and data.
 * `takePackedPart` MUST run before a program gets the message, because the program may change it and send it on.
 */
export function withPackedPart<Message>(message: Message, value: unknown, bytes: Uint8Array | undefined): Message {
  if (bytes !== undefined && typeof message === 'object' && message !== null) parts.set(message, { value, bytes });
  return message;
}

/** Encodes a result of `withPackedPart` without a walk through its part. Returns `undefined` for all other values. */
export function packAroundPart(message: unknown): Uint8Array | undefined {
  const part = typeof message === 'object' && message !== null ? parts.get(message) : undefined;
  if (part === undefined) return undefined;
  return part.value === message ? part.bytes : finishNow(packInSlices(message, part))?.bytes;
}

/** Removes the note of `withPackedPart`, and returns its bytes. */
export function takePackedPart(message: unknown): Uint8Array | undefined {
  if (typeof message !== 'object' || message === null) return undefined;
  const part = parts.get(message);
  if (part !== undefined) parts.delete(message);
  return part?.bytes;
}
