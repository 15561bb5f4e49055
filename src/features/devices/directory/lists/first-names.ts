import type { SortedPage } from '../../../../base/collections/sorted-pages.ts';

/**
 * Selects the `count` smallest of the names that are added in any order, to fill one page of a device list without
 * sorting all names. It holds at most twice as many.
 */
export class FirstNames {
  /** Exclusive lower bound of the names. */
  readonly after: string;
  readonly #count: number;
  #names: string[] = [];
  #end: string | undefined;

  /** Accepts only names that extend `prefix`. */
  constructor(after: string, prefix: string, count: number) {
    this.after = after > prefix ? after : prefix;
    this.#count = count;
    // The smallest string that is greater than all names with this prefix.
    if (prefix !== '') this.#end = prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
  }

  /** Exclusive upper bound of the names. It decreases as names are added. */
  get end(): string | undefined {
    return this.#end;
  }

  get isFull(): boolean {
    return this.#names.length >= this.#count;
  }

  isInRange(name: string): boolean {
    return (this.#end === undefined || name < this.#end) && name > this.after;
  }

  /** Adds a name, for which `isInRange` MUST be true. */
  add(name: string): void {
    if (this.#names.push(name) >= 2 * this.#count) this.#trimToCount();
  }

  toPage(): SortedPage<string> {
    this.#trimToCount();
    // Deduplicate, because a scan sees a name twice if its record is deleted and rewritten in the meantime.
    return { items: [...new Set(this.#names)], next: this.#names[this.#count - 1] };
  }

  #trimToCount(): void {
    this.#names = this.#names.toSorted().slice(0, this.#count);
    this.#end = this.#names[this.#count - 1] ?? this.#end;
  }
}
