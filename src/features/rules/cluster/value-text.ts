import { isUtf8 } from 'node:buffer';
import { isPlainObject } from '../../../base/data.js';
import { toLiveBytes } from '../../../base/heap-bytes.js';
import { toJson } from '../../../base/plain-json.js';
import { bytesToText } from '../../../base/text.js';

/** The value of an event for a person: JSON, or the text of a payload. */
export function valueToText(value: unknown): string {
  return value instanceof Uint8Array && isUtf8(value) ? `bytes ${bytesToText(value)}` : toJson(value);
}

/** A value that takes less memory is written within a millisecond. */
const lightBytes = 131_072;

/** A light value, or a copy of the first `count` items and fields of a heavy one. So a short text about it needs no walk through all of it. */
export function keepFirstParts(value: unknown, count: number): unknown {
  let left = count;
  const take = <Member, Copy>(members: Iterable<Member>, toCopy: (member: Member) => Copy): Copy[] => {
    const copies: Copy[] = [];
    for (const member of members) {
      if ((left -= 1) < 0) break;
      copies.push(toCopy(member));
    }
    return copies;
  };
  const copy = (part: unknown): unknown => {
    if (typeof part !== 'object' || part === null || part instanceof Uint8Array) return part;
    if (part instanceof Map) return new Map(take(part, ([key, item]) => [key, copy(item)]));
    if (isIterable(part)) return take(part, copy);
    if (!isPlainObject(part)) return part;
    return Object.fromEntries(take(Object.keys(part), (name) => [name, copy(Reflect.get(part, name))]));
  };
  return toLiveBytes(value, lightBytes, true) > lightBytes ? copy(value) : value;
}

function isIterable(value: object): value is Iterable<unknown> {
  return Symbol.iterator in value;
}
