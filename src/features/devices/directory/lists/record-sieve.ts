import { isLabelSelector, selects } from '../../../../cluster/access/scope.js';
import { isWellFormed, textToBytes } from '../../../../core/text.js';
import { matchesName, type ScopedQuery } from '../device-info.js';
import { readHead } from '../device-record.js';

/** Names that cost as much as the work on one device. */
const namesPerDevice = 128;
/** The same for records that are looked up. */
const recordsPerDevice = 192;
/** Bytes whose search costs as much as the work on one device. */
const bytesPerDevice = 65_536;

/** Bytes to find, and for each byte how far a search may go on when it stands at the end. */
interface Pattern {
  readonly text: Uint8Array;
  readonly steps: Uint8Array;
}

/** Rules out most devices that a query does not select, without decoding their records. It never rules out a device that matches. */
export class RecordSieve {
  readonly #query: ScopedQuery;
  readonly #read: (name: string) => Uint8Array | undefined;
  /** A record has the value of each of its labels as plain UTF-8. */
  readonly #labelValues: readonly Pattern[];
  readonly #scopeNames: readonly string[];
  readonly #scopeValues: readonly Pattern[];
  #work = 0;

  constructor(query: ScopedQuery, read: (name: string) => Uint8Array | undefined) {
    const { labels = {}, scope = [] } = query;
    this.#query = query;
    this.#read = read;
    this.#labelValues = Object.values(labels).map(toPattern);
    this.#scopeNames = scope.filter((selector) => !isLabelSelector(selector));
    this.#scopeValues = scope.filter(isLabelSelector).map((one) => toPattern(one.slice(one.indexOf('=') + 1)));
  }

  passes(name: string): boolean {
    const { state, scope } = this.#query;
    this.#work += (1 + 2 * this.#scopeNames.length) / namesPerDevice;
    if (!matchesName(this.#query, name)) return false;
    const isInScope = scope === undefined || this.#scopeNames.some((selector) => selects(selector, name, {}));
    if (!isInScope && this.#scopeValues.length === 0) return false;
    if (isInScope && state === undefined && this.#labelValues.length === 0) return true;
    this.#work += 1 / recordsPerDevice;
    const bytes = this.#read(name);
    if (bytes === undefined) return false;
    if (state !== undefined && (readHead(bytes).state ?? state) !== state) return false;
    if (!this.#labelValues.every((value) => this.#has(bytes, value))) return false;
    return isInScope || this.#scopeValues.some((value) => this.#has(bytes, value));
  }

  /** The work since the last call, in devices. */
  takeWork(): number {
    const work = this.#work;
    this.#work = 0;
    return work;
  }

  /** Says whether the work since `takeWork` is enough for one turn. */
  get isTired(): boolean {
    return this.#work >= 8;
  }

  /** The search of Horspool, which looks at few bytes of a record. */
  #has(bytes: Uint8Array, { text, steps }: Pattern): boolean {
    this.#work += bytes.length / bytesPerDevice;
    const last = text.length - 1;
    if (last < 0) return true;
    for (let end = last; end < bytes.length; end += steps[bytes[end] ?? 0] ?? 1) {
      let same = 0;
      while (same <= last && bytes[end - same] === text[last - same]) same += 1;
      if (same > last) return true;
    }
    return false;
  }
}

/** The last bytes are enough to rule out most records, and bound the time of a search. Half a character has no certain bytes. */
function toPattern(value: string): Pattern {
  const text = textToBytes(isWellFormed(value) ? value : '').subarray(-16);
  const steps = new Uint8Array(256).fill(text.length);
  for (const [at, byte] of text.subarray(0, -1).entries()) steps[byte] = text.length - 1 - at;
  return { text, steps };
}
