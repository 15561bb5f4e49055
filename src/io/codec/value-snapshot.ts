import { isNumberList } from '../../base/collections/number-list.ts';
import { isData, isDate } from '../../base/data.ts';
import { countSteps, type Sliced } from '../../base/time/slices.ts';

/** Steps per slice, where one step is one part of the value. A slice takes two to five milliseconds. */
const stepsPerSlice = 16_384;
/** The cost in steps of a container and of copying a byte array, and the copied bytes per step. */
const [nestedSteps, copySteps, bytesPerStep] = [3, 16, 256];

type Fields = Readonly<Record<string, unknown>>;

/**
 * Detects whether a value has been mutated, several times faster than encoding it again. The cache of encoded large
 * values (`known-bytes.ts`) uses it to check that the cached bytes are still valid. A snapshot is a flat list of the
 * value's parts (its keys, items and nested values) in traversal order, which `matches` compares with a new traversal.
 * Strings and objects are stored by reference, and only the contents of byte arrays are copied.
 */
export class ValueSnapshot {
  /**
   * One entry per part, stored off-heap: the number itself, or NaN to refer to the next item of `#nonNumbers`. The
   * count of a collection's parts precedes them. For example, `{ a: 5 }` gives `[1, NaN, 2, NaN, 5]`: one value, the
   * object itself, its two parts, the key `a`, and 5.
   */
  #numbers = new Float64Array(4096);
  #count = 0;
  /** The parts that are not numbers, and the copies of byte arrays, in traversal order. */
  readonly #nonNumbers: unknown[] = [];
  #copiedBytes = 0;
  #depth = 0;
  readonly #isSliceFull = countSteps(stepsPerSlice);
  /** Position of `matches` in `#numbers`. */
  #numberAt = 0;
  /** Position of `matches` in `#nonNumbers`. */
  #nonNumberAt = 0;

  /**
   * Takes a snapshot, and yields after every few milliseconds of work (a slice). The snapshot never matches if the
   * value contains a class instance, or if a part that it has already visited changes while it is being taken.
   */
  static *take(value: object): Sliced<ValueSnapshot> {
    const snapshot = new ValueSnapshot();
    yield* snapshot.#addAll([value], 0);
    return snapshot;
  }

  /** Nesting depth of the value. */
  get depth(): number {
    return this.#depth;
  }

  /** Approximate memory used by the snapshot. */
  get bytes(): number {
    return this.#numbers.byteLength + 8 * this.#nonNumbers.length + this.#copiedBytes;
  }

  /**
   * Whether the value is unchanged. Replacing an object with an equal one counts as a change. An error thrown by a
   * getter propagates.
   */
  matches(value: unknown): boolean {
    // Start at 1, because entry 0 is the size of the one-item list in which `take` wraps the value.
    [this.#numberAt, this.#nonNumberAt] = [1, 0];
    return this.#matches(value);
  }

  *#addAll(parts: Iterable<unknown>, depth: number): Sliced<void> {
    this.#depth = Math.max(this.#depth, depth);
    const countAt = this.#count;
    this.#addNumber(0);
    let count = 0;
    for (const part of parts) {
      count += 1;
      if (typeof part === 'number' && !Number.isNaN(part)) this.#addNumber(part);
      else {
        this.#addNumber(NaN);
        this.#nonNumbers.push(part);
        if (typeof part === 'object' && part !== null) yield* this.#addInside(part, depth + 1);
      }
      if (this.#isSliceFull()) yield;
    }
    this.#numbers[countAt] = count;
  }

  *#addInside(part: object, depth: number): Sliced<void> {
    const keys = Object.getPrototypeOf(part) === Object.prototype ? Object.keys(part) : undefined;
    const inner = keys === undefined ? findItems(part) : eachOfObject(part, keys);
    if (this.#isSliceFull(inner === undefined ? this.#addContent(part, depth) : nestedSteps + (keys?.length ?? 0))) {
      yield;
    }
    if (inner !== undefined) yield* this.#addAll(inner, depth);
  }

  /** Records the content of a date or a byte array. Returns the cost in steps. */
  #addContent(part: object, depth: number): number {
    this.#depth = Math.max(this.#depth, depth);
    const bytes = findBytes(part);
    // Record the length of a byte array, the time of a date, or NaN for a class instance. An instance is not converted
    // to a number, because its `valueOf` may throw.
    this.#addNumber(bytes?.length ?? (isData(part, 0) ? Number(part) : NaN));
    if (bytes === undefined) return 1;
    this.#nonNumbers.push(new Uint8Array(bytes));
    this.#copiedBytes += 200 + bytes.length;
    return copySteps + bytes.length / bytesPerStep;
  }

  #addNumber(number: number): void {
    if (this.#count === this.#numbers.length) {
      const grown = new Float64Array(this.#count * 2);
      grown.set(this.#numbers);
      this.#numbers = grown;
    }
    this.#numbers[this.#count++] = number;
  }

  #matches(part: unknown): boolean {
    const number = this.#numbers[this.#numberAt++];
    if (typeof part === 'number' && !Number.isNaN(part)) return Object.is(part, number);
    const nonNumber = this.#nonNumbers[this.#nonNumberAt++];
    if (!Number.isNaN(number) || (part !== nonNumber && !Object.is(part, nonNumber))) return false;
    return typeof part !== 'object' || part === null || this.#matchesInside(part);
  }

  /** Compares the parts of an object in the same order as `#addAll`, but without its iterators. */
  #matchesInside(part: object): boolean {
    const sizeOrTime = this.#numbers[this.#numberAt++];
    let count = 0;
    if (Array.isArray(part)) return part.length === sizeOrTime && this.#matchesItems(part);
    if (Object.getPrototypeOf(part) === Object.prototype) return this.#matchesFields(part as Fields, sizeOrTime);
    if (part instanceof Map) {
      if (!this.#matchesEntries(part)) return false;
      count = 2 * part.size;
    } else if (part instanceof Set) {
      for (const item of part) if (!this.#matches(item)) return false;
      count = part.size;
    } else return this.#matchesContent(part, sizeOrTime);
    return count === sizeOrTime;
  }

  /**
   * Compares the fields of a plain object. With `for…in`, V8 reads each field without a lookup. Numbers and strings are
   * compared inline, with the cursors in local variables.
   */
  #matchesFields(fields: Fields, partCount: number | undefined): boolean {
    const numbers = this.#numbers;
    const nonNumbers = this.#nonNumbers;
    let numberAt = this.#numberAt;
    let nonNumberAt = this.#nonNumberAt;
    let count = 0;
    for (const key in fields) {
      if (key !== nonNumbers[nonNumberAt++]) return false;
      count += 2;
      const item = fields[key];
      // Each field has two entries in `numbers`: NaN for its key, and then its value.
      const number = numbers[numberAt + 1];
      numberAt += 2;
      if (typeof item === 'number' && item !== 0 && item === number) continue;
      if (typeof item === 'string' && Number.isNaN(number) && item === nonNumbers[nonNumberAt]) nonNumberAt += 1;
      else {
        this.#numberAt = numberAt - 1;
        this.#nonNumberAt = nonNumberAt;
        if (!this.#matches(item)) return false;
        numberAt = this.#numberAt;
        nonNumberAt = this.#nonNumberAt;
      }
    }
    this.#numberAt = numberAt;
    this.#nonNumberAt = nonNumberAt;
    return count === partCount;
  }

  /**
   * Compares the entries of a map. `matches` cannot yield, so it must be fast. This uses `forEach`, because `for…of`
   * allocates two objects per entry.
   */
  #matchesEntries(map: ReadonlyMap<unknown, unknown>): boolean {
    let isSame = true;
    map.forEach((item, key) => void (isSame &&= this.#matches(key) && this.#matches(item)));
    return isSame;
  }

  /**
   * A separate loop for arrays of unboxed numbers. If the same code also saw other arrays, V8 would box all their
   * numbers.
   */
  #matchesNumbers(items: readonly unknown[]): boolean {
    const [numbers, start] = [this.#numbers, this.#numberAt];
    this.#numberAt += items.length;
    for (let at = 0; at < items.length; at += 1) {
      const item = items[at];
      if (typeof item !== 'number' || item !== numbers[start + at]) return false;
      if (item === 0 && !Object.is(items[at], numbers[start + at])) return false;
    }
    return true;
  }

  #matchesItems(items: readonly unknown[]): boolean {
    if (isNumberList(items)) return this.#matchesNumbers(items);
    const numbers = this.#numbers;
    for (let at = 0; at < items.length; at += 1) {
      const item = items[at];
      // Compare inline, because a call would box each number. Zero takes the slow path, because its sign matters.
      if (typeof item === 'number' && item !== 0 && item === numbers[this.#numberAt]) this.#numberAt += 1;
      else if (!this.#matches(item)) return false;
    }
    return true;
  }

  #matchesContent(part: object, sizeOrTime: number | undefined): boolean {
    const bytes = findBytes(part);
    if (bytes === undefined) return isDate(part) && Object.is(Number(part), sizeOrTime);
    const copy = this.#nonNumbers[this.#nonNumberAt++];
    return copy instanceof Uint8Array && Buffer.compare(bytes, copy) === 0;
  }
}

function findItems(value: object): Iterable<unknown> | undefined {
  if (Array.isArray(value) || value instanceof Set) return value;
  return value instanceof Map ? eachOfMap(value) : undefined;
}

function* eachOfMap(map: ReadonlyMap<unknown, unknown>): Iterable<unknown> {
  for (const entry of map) yield* entry;
}

function* eachOfObject(object: object, keys: readonly string[]): Iterable<unknown> {
  for (const key of keys) {
    yield key;
    yield Reflect.get(object, key);
  }
}

function findBytes(value: object): Uint8Array | undefined {
  if (value instanceof Uint8Array) return value;
  if (value instanceof ArrayBuffer) return new Uint8Array(value);
  return ArrayBuffer.isView(value) ? new Uint8Array(value.buffer, value.byteOffset, value.byteLength) : undefined;
}
