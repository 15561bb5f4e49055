import type { SortedPage } from '../../../../base/collections/sorted-pages.js';

/** Keeps the first `count` of the names that it gets in any order. It holds at most twice as many. */
export class FirstNames {
  /** Only later names count. */
  readonly after: string;
  readonly #count: number;
  #names: string[] = [];
  #end: string | undefined;

  /** Only names that go on after `prefix` count. */
  constructor(after: string, prefix: string, count: number) {
    this.after = after > prefix ? after : prefix;
    this.#count = count;
    if (prefix !== '') this.#end = prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
  }

  /** Only earlier names count. It comes nearer while names are added. */
  get end(): string | undefined {
    return this.#end;
  }

  get isFull(): boolean {
    return this.#names.length >= this.#count;
  }

  hasCapacityFor(name: string): boolean {
    return (this.#end === undefined || name < this.#end) && name > this.after;
  }

  /** The name MUST have capacity. */
  add(name: string): void {
    if (this.#names.push(name) >= 2 * this.#count) this.#cut();
  }

  toPage(): SortedPage<string> {
    this.#cut();
    // A walk meets a name twice if its record is forgotten and written again meanwhile.
    return { items: [...new Set(this.#names)], next: this.#names[this.#count - 1] };
  }

  #cut(): void {
    this.#names = this.#names.toSorted().slice(0, this.#count);
    this.#end = this.#names[this.#count - 1] ?? this.#end;
  }
}
