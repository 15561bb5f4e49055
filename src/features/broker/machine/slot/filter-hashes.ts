/**
 * Lets a broker find the few _slots_ (partitions of the persistent MQTT sessions) that subscribe to a topic, without
 * storing the filters of the whole cluster. Each slot announces a hash of each of its filters, and their _shapes_.
 *
 * A shape has one character for each level of a filter: the wildcard, or `x` for a literal. `cmd/7/#` has the shape
 * `xx#`. A topic matches at most one filter of each shape, so a lookup computes one hash per shape. A collision only
 * sends a message to a slot that does not need it.
 *
 * Brokers of different releases must compute the same hashes.
 */
import { addHash, hashText } from '../../../../base/hash.ts';

/** The filters of one slot. */
export interface FilterHashes {
  readonly shapes: readonly string[];
  /** Distinct hashes, each of `hashLength` digits. New ones are appended, so a receiver only has to read the end. */
  readonly digits: string;
}

/** Maximum number of hashes of a slot. All of them are sent for each change, and every broker stores them. */
export const filterHashesMax = 4096;
/** Maximum number of shapes of a slot. Each shape in the cluster adds to the cost of a lookup. */
export const filterShapesMax = 32;
const hashLength = 6;
const radix = 36;

/** Collects the filters of a slot on its owner. */
export class FilterHashList {
  /** Replaced by each change. `undefined` while the list is empty, and from the time that it exceeds a limit. */
  value: FilterHashes | undefined;
  /** The hashes in `value`, or `undefined` if the list has exceeded a limit. */
  #hashes: Set<number> | undefined = new Set();

  add(filter: string): void {
    const hashes = this.#hashes;
    if (hashes === undefined) return;
    const levels = filter.split('/');
    const shape = levels.map((level) => (level === '+' || level === '#' ? level : 'x')).join('');
    const hash = hashFilter(shape, hashLevels(levels));
    let { shapes, digits } = this.value ?? noHashes;
    if (shapes.includes(shape) && hashes.has(hash)) return;
    if (!shapes.includes(shape)) shapes = [...shapes, shape];
    if (!hashes.has(hash)) digits += hash.toString(radix).padStart(hashLength, '0');
    hashes.add(hash);
    const fits = hashes.size <= filterHashesMax && shapes.length <= filterShapesMax;
    this.value = fits ? { shapes, digits } : undefined;
    if (!fits) this.#hashes = undefined;
  }
}

/** The filters of all slots, on every broker. */
export class FilterHashIndex {
  /** Most filters belong to one slot, which then needs no set. */
  readonly #slotsByHash = new Map<number, number | Set<number>>();
  /** The number of slots that have each shape. */
  readonly #shapeCounts = new Map<string, number>();

  /** Replaces the filters of a slot. `previous` MUST be the `next` of the last call for that slot. */
  replace(slot: number, previous: FilterHashes = noHashes, next: FilterHashes = noHashes): void {
    for (const shape of next.shapes) this.#countShape(shape, 1);
    for (const shape of previous.shapes) this.#countShape(shape, -1);
    const isExtended = next.digits.startsWith(previous.digits);
    if (!isExtended) for (const hash of readHashes(previous.digits)) this.#delete(hash, slot);
    for (const hash of readHashes(next.digits.slice(isExtended ? previous.digits.length : 0))) this.#add(hash, slot);
  }

  /** Returns the slots with a filter for a topic. A slot appears once for each such filter. */
  find(topic: string): number[] {
    const levels = hashLevels(topic.split('/'));
    const found: number[] = [];
    for (const shape of this.#shapeCounts.keys()) {
      // `a/#` also matches `a` itself.
      if (shape.endsWith('#') ? levels.length < shape.length - 1 : levels.length !== shape.length) continue;
      const slots = this.#slotsByHash.get(hashFilter(shape, levels));
      if (typeof slots === 'number') found.push(slots);
      else if (slots !== undefined) for (const slot of slots) found.push(slot);
    }
    return found;
  }

  #countShape(shape: string, change: 1 | -1): void {
    const count = (this.#shapeCounts.get(shape) ?? 0) + change;
    if (count > 0) this.#shapeCounts.set(shape, count);
    else this.#shapeCounts.delete(shape);
  }

  #add(hash: number, slot: number): void {
    const slots = this.#slotsByHash.get(hash);
    if (typeof slots === 'object') slots.add(slot);
    else this.#slotsByHash.set(hash, slots === undefined ? slot : new Set([slots, slot]));
  }

  #delete(hash: number, slot: number): void {
    const slots = this.#slotsByHash.get(hash);
    if (typeof slots === 'object') slots.delete(slot);
    if (typeof slots === 'object' ? slots.size === 0 : slots === slot) this.#slotsByHash.delete(hash);
  }
}

/**
 * Encodes the hashes as a filter that matches no topic, because topics contain no `#`. A route is sent with this filter
 * after its own.
 */
export function hashesToFilter({ shapes, digits }: FilterHashes): string {
  return `${filterPrefix}${shapes.join(',')};${digits}`;
}

/** Decodes the result of `hashesToFilter`. Returns `undefined` for any other filter. */
export function findHashes(filter: string): FilterHashes | undefined {
  if (!filter.startsWith(filterPrefix)) return undefined;
  const [shapes = '', digits = ''] = filter.slice(filterPrefix.length).split(';');
  return { shapes: shapes.split(','), digits };
}

const filterPrefix = '#;';
const noHashes: FilterHashes = { shapes: [], digits: '' };

function hashLevels(levels: readonly string[]): readonly number[] {
  return levels.map((level) => hashText(level));
}

/** Hashes a shape and the levels at its literals. The result has 31 bits, so that it fits into `hashLength` digits. */
function hashFilter(shape: string, levels: readonly number[]): number {
  let hash = hashText(shape);
  for (let at = 0; at < shape.length; at += 1) if (shape[at] === 'x') hash = addHash(hash, levels[at] ?? 0);
  return hash >>> 1;
}

function readHashes(digits: string): readonly number[] {
  const hashes: number[] = [];
  for (let at = 0; at < digits.length; at += hashLength) {
    hashes.push(Number.parseInt(digits.slice(at, at + hashLength), radix));
  }
  return hashes;
}
