import { isLabelSelector } from '../../../../cluster/access/scope.ts';
import { findTenant, toClusterName, toOwnName } from '../../../../base/tenant-names.ts';
import { isWellFormed, textToBytes } from '../../../../base/text.ts';
import type { ValuePlace } from '../../../../state/placement/api.ts';
import { isOfTenant, type ScopedQuery } from '../device-info.ts';
import { refToName } from '../device-name.ts';
import { readState } from '../device-record.ts';
import { devicesPerTurn } from '../directory-budget.ts';

/** Number of names that cost as much to check as the work on one device. */
const namesPerDevice = 384;
/** Number of prefix comparisons that cost as much as the work on one device. */
const prefixesPerDevice = 2048;
/** Number of byte comparisons that cost as much as the work on one device. */
const comparedPerDevice = 49_152;
/**
 * Maximum number of bytes to search in one record. A search cannot yield, so a record that needs more passes unchecked.
 */
const searchedBytesMax = 500_000;
/** A longer pattern is cut to its last bytes. */
const patternBytesMax = 16;
/** MessagePack begins a short string with this byte plus its length. */
const shortStringByte = 0xa0;
const lowerCaseBit = 0x20;
/**
 * The search ignores case by setting `lowerCaseBit` in each byte, which works only for ASCII letters. This matches the
 * characters for which it fails, and which are therefore left out of the pattern. `i` and `k` are among them, because
 * they are also the lower case of `İ` and of the kelvin sign.
 */
const irregularLetter = /[ik\p{Mn}\p{Cs}]|(?![a-z])\p{Cased}/u;

/** A byte string to search for, with its Boyer-Moore-Horspool shift table. */
interface BytePattern {
  readonly needle: Uint8Array;
  readonly shifts: Uint8Array;
  /** Bits that are set in each byte before it is compared, to ignore letter case. */
  readonly mask: number;
}

/**
 * Prefilter for the queries that list and count devices. It rules out most devices by searching their encoded records
 * for strings that a match must contain, such as `north` for the label `site=north`, which is far cheaper than decoding
 * them. It has false positives, but no false negatives. A query's scope is the selectors of the devices that the caller
 * may see.
 *
 * It also accumulates the CPU cost of the scan, in units of the work on one typical device. The caller must yield when
 * `shouldYield` is true.
 */
export class RecordSieve {
  readonly query: ScopedQuery;
  /** Prefix of every matching name. */
  readonly prefix: string;
  /** False if the name alone decides, so that records need not be read. */
  readonly needsRecords: boolean;
  readonly #search: { readonly text: string; readonly pattern: BytePattern } | undefined;
  readonly #isOfTenant: boolean;
  readonly #hasScope: boolean;
  readonly #state: ScopedQuery['state'];
  readonly #devices: ReadonlySet<string> | undefined;
  /** Strings that a record must contain: the values of labels, and the parent. */
  readonly #requiredValues: readonly BytePattern[];
  /** The requested status of the desired state, such as `pending`. */
  readonly #desiredPattern: BytePattern | undefined;
  /** The scope, split into exact names, name prefixes, and the values of its label selectors. */
  readonly #scopeNames: ReadonlySet<string>;
  readonly #scopePrefixes: readonly string[];
  readonly #scopeValues: readonly BytePattern[];
  #work: number;

  constructor(query: ScopedQuery) {
    const { labels = {}, scope = ['*'], parent, state, wanted, search, devices } = query;
    const names = scope.filter((selector) => !isLabelSelector(selector));
    this.query = query;
    this.prefix = findPrefix(query);
    this.#search = search === undefined ? undefined : { text: search.toLowerCase(), pattern: toSearchPattern(search) };
    this.#isOfTenant = isOfTenant(query.scope);
    this.#hasScope = query.scope !== undefined;
    this.#state = state;
    this.#devices = devices && new Set(devices);
    this.#requiredValues = [...Object.values(labels), ...(parent === undefined ? [] : [parent])].map(toPattern);
    this.#desiredPattern = wanted && toPattern(wanted);
    this.#scopeNames = new Set(names);
    this.#scopePrefixes = names.filter((name) => name.endsWith('*')).map((name) => name.slice(0, -1));
    this.#scopeValues = scope
      .filter(isLabelSelector)
      .map((selector) => toPattern(selector.slice(selector.indexOf('=') + 1)));
    const patterns = this.#requiredValues.length + this.#scopeValues.length;
    this.needsRecords = patterns > 0 || (state ?? wanted ?? search) !== undefined;
    // The cost of this constructor.
    this.#work = patterns / 16 + (scope.length + (devices?.length ?? 0)) / namesPerDevice;
  }

  /** True if the work since the last `takeWork` fills one turn of the event loop. */
  get shouldYield(): boolean {
    return this.#work >= devicesPerTurn;
  }

  passesName(name: string): boolean {
    this.#work += 1 / namesPerDevice;
    if (this.#devices?.has(name) === false || (this.prefix !== '' && !name.startsWith(this.prefix))) return false;
    return this.#scopeValues.length > 0 || this.#isNamedByScope(name);
  }

  /**
   * Returns false if the encoded record certainly does not match. The stored status of the desired state may be
   * outdated, so it is checked only with `isDesiredStateCurrent`.
   */
  passesRecord(name: string, bytes: ValuePlace, isDesiredStateCurrent: boolean): boolean {
    if (!this.needsRecords) return true;
    const state = this.#state;
    // A header without a state cannot rule the record out.
    if (state !== undefined && (readState(bytes.block, bytes.start) ?? state) !== state) return false;
    if (bytes.length * (1 + this.#requiredValues.length + this.#scopeValues.length) > searchedBytesMax) return true;
    if (isDesiredStateCurrent && this.#desiredPattern !== undefined && !this.#contains(bytes, this.#desiredPattern)) {
      return false;
    }
    for (const value of this.#requiredValues) if (!this.#contains(bytes, value)) return false;
    return this.#passesSearch(name, bytes) && this.#passesScope(name, bytes);
  }

  /** Counts the work for a name that the caller has ruled out itself. */
  skipName(): void {
    this.#work += 1 / namesPerDevice;
  }

  addWork(devices: number): void {
    this.#work += devices;
  }

  /** Returns and resets the accumulated work, in units of one device. */
  takeWork(): number {
    const work = this.#work;
    this.#work = 0;
    return work;
  }

  /** Checks the name, and then the record, which contains the display name. */
  #passesSearch(name: string, bytes: ValuePlace): boolean {
    if (this.#search === undefined) return true;
    const { text, pattern } = this.#search;
    return (this.#isOfTenant ? toOwnName(name) : name).toLowerCase().includes(text) || this.#contains(bytes, pattern);
  }

  #passesScope(name: string, bytes: ValuePlace): boolean {
    if (this.#scopeValues.length === 0 || this.#isNamedByScope(name)) return true;
    for (const value of this.#scopeValues) if (this.#contains(bytes, value)) return true;
    return false;
  }

  #isNamedByScope(name: string): boolean {
    if (!this.#hasScope) return true;
    this.#work += this.#scopePrefixes.length / prefixesPerDevice;
    for (const prefix of this.#scopePrefixes) if (name.startsWith(prefix)) return true;
    return this.#scopeNames.has(name);
  }

  /** Boyer-Moore-Horspool search, which reads only a few bytes of a record. */
  #contains({ block: bytes, start, length }: ValuePlace, { needle: text, shifts: steps, mask }: BytePattern): boolean {
    const last = text.length - 1;
    if (last < 0) return true;
    const lastByte = text[last];
    const stop = start + length;
    let compared = 0;
    let matchedLength = 0;
    for (let end = start + last; end < stop && matchedLength <= last; compared += 1) {
      const byte = (bytes[end] ?? 0) | mask;
      if (byte === lastByte) {
        matchedLength = 1;
        while (matchedLength <= last && ((bytes[end - matchedLength] ?? 0) | mask) === text[last - matchedLength]) {
          matchedLength += 1;
        }
        compared += matchedLength;
      }
      end += steps[byte] ?? 1;
    }
    this.#work += compared / comparedPerDevice;
    return matchedLength > last;
  }
}

function findPrefix({ product, scope = [] }: ScopedQuery): string {
  if (product !== undefined) return refToName({ product, id: '' });
  const tenants = new Set(scope.map(findTenant));
  return tenants.size === 1 ? toClusterName([...tenants][0], '') : '';
}

/**
 * Creates the pattern for an exact string, which a record stores as plain UTF-8. A short ASCII string includes its
 * length byte, so that `1` does not match every record. For a long one, the last bytes are selective enough and bound
 * the search time. A string with a lone surrogate has no definite encoding, so its pattern matches everything.
 */
function toPattern(value: string): BytePattern {
  const bytes = textToBytes(isWellFormed(value) ? value : '');
  const isShort = bytes.length === value.length && bytes.length < patternBytesMax;
  return bytesToPattern(isShort ? Uint8Array.of(shortStringByte + bytes.length, ...bytes) : bytes, 0);
}

/** Creates a case-insensitive pattern from the longest part of a search string that has no irregular letter. */
function toSearchPattern(search: string): BytePattern {
  const parts = search
    .slice(0, 4 * patternBytesMax)
    .toLowerCase()
    .split(irregularLetter);
  const [longest = ''] = parts.toSorted((one, other) => other.length - one.length);
  return bytesToPattern(textToBytes(longest), lowerCaseBit);
}

function bytesToPattern(bytes: Uint8Array, mask: number): BytePattern {
  const text = bytes.subarray(-patternBytesMax).map((byte) => byte | mask);
  const steps = new Uint8Array(256).fill(text.length);
  for (const [at, byte] of text.subarray(0, -1).entries()) steps[byte] = text.length - 1 - at;
  return { needle: text, shifts: steps, mask };
}
