import type { Decoded, DecodedItem } from '../../api/device.ts';
import { ByteWindow } from '../framing/byte-window.ts';

/** A frame that was decoded before its turn, to find the replies in it. */
export interface DecodedFrame {
  readonly frame: Uint8Array;
  /** What is left of it without the replies. `undefined` if it must be decoded in its turn. */
  rest: Decoded | undefined;
}

/** Limits the memory of decoded frames, which are much larger than their bytes. */
const decodedMax = 1000;
const lengthBytes = 4;

/** The frames of one client that wait for their turn. The first ones may have been decoded already. */
export class FrameBacklog {
  /** The frames that are not decoded, each prefixed with its length. One buffer avoids an object for each small frame. */
  readonly #raw = new ByteWindow();
  #decoded: DecodedFrame[] = [];
  count = 0;
  bytes = 0;

  add(frame: Uint8Array): void {
    this.#raw.add(new Uint8Array(Uint32Array.of(frame.length).buffer));
    this.#raw.add(frame);
    this.count += 1;
    this.bytes += lengthBytes + frame.length;
  }

  /** Removes the first frame, of which there MUST be one. Its bytes are valid only until the next `add`. */
  shift(): DecodedFrame {
    const first = this.#decoded.shift() ?? { frame: this.#shiftRaw(), rest: undefined };
    this.count -= 1;
    this.bytes -= lengthBytes + first.frame.length;
    return first;
  }

  /** Whether a frame can be decoded now. A protocol gets frames in order, so the previous one must be fully decoded. */
  get mayDecodeNext(): boolean {
    if (this.#raw.length === 0 || this.#decoded.length >= decodedMax) return false;
    const last = this.#decoded.at(-1);
    return last === undefined || (last.rest !== undefined && !toItems(last.rest).some(isDeferred));
  }

  /** Returns the first frame that is not decoded, which keeps its place. The caller sets `rest`. */
  takeToDecode(): DecodedFrame {
    const next = { frame: new Uint8Array(this.#shiftRaw()), rest: undefined };
    this.#decoded.push(next);
    return next;
  }

  clear(): void {
    this.#raw.drop(this.#raw.length);
    this.#decoded = [];
    this.count = 0;
    this.bytes = 0;
  }

  #shiftRaw(): Uint8Array {
    const bytes = this.#raw.view();
    const [size = 0] = new Uint32Array(bytes.slice(0, lengthBytes).buffer);
    this.#raw.drop(lengthBytes + size);
    return bytes.subarray(lengthBytes, lengthBytes + size);
  }
}

/** Separates the replies to commands from the other items of a frame. */
export function splitReplies(decoded: Decoded): { readonly replies: readonly DecodedItem[]; readonly rest: Decoded } {
  const items = toItems(decoded);
  const replies = items.filter(({ kind }) => kind === 'reply');
  return { replies, rest: replies.length === 0 ? decoded : items.filter(({ kind }) => kind !== 'reply') };
}

function toItems(decoded: Decoded): readonly DecodedItem[] {
  return 'fault' in decoded ? [] : [decoded].flat();
}

/** Whether an item continues the decoding of its frame later, and does not just write the response of a service. */
function isDeferred(item: DecodedItem): boolean {
  return item.kind === 'more' && item.needs?.asks === undefined;
}
