import { isUtf8 } from 'node:buffer';
import { isPlainObject } from '../../../base/data.ts';
import { estimateMutableBytes } from '../../../base/heap-bytes.ts';
import { toJson } from '../../../base/plain-json.ts';
import { bytesToText } from '../../../base/text.ts';

/** Formats the value of an event for display: as JSON, or as the text of a payload. */
export function valueToText(value: unknown): string {
  return value instanceof Uint8Array && isUtf8(value) ? `bytes ${bytesToText(value)}` : toJson(value);
}

/** A value up to this heap size can be serialized within a millisecond. */
const smallValueBytes = 131_072;

/**
 * Returns a small value unchanged, and for a large one a copy with only its first `count` items and fields. A short
 * preview then does not have to traverse all of it.
 */
export function keepFirstParts(value: unknown, count: number): unknown {
  let remainingCount = count;
  const copyMembers = <Member, Copy>(members: Iterable<Member>, toCopy: (member: Member) => Copy): Copy[] => {
    const copies: Copy[] = [];
    for (const member of members) {
      if ((remainingCount -= 1) < 0) break;
      copies.push(toCopy(member));
    }
    return copies;
  };
  const copy = (part: unknown): unknown => {
    if (typeof part !== 'object' || part === null || part instanceof Uint8Array) return part;
    if (part instanceof Map) return new Map(copyMembers(part, ([key, item]) => [key, copy(item)]));
    if (isIterable(part)) return copyMembers(part, copy);
    if (!isPlainObject(part)) return part;
    return Object.fromEntries(copyMembers(Object.keys(part), (name) => [name, copy(Reflect.get(part, name))]));
  };
  return estimateMutableBytes(value, smallValueBytes, true) > smallValueBytes ? copy(value) : value;
}

function isIterable(value: object): value is Iterable<unknown> {
  return Symbol.iterator in value;
}
