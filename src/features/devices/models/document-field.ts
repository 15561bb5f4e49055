import { ClusterError } from '../../../core/errors.js';
import { describeGiven } from '../../../core/option-checks.js';

/** A value of a parsed file, with its path. A wrong value throws `invalid-options` with `details.path`, from which a caller finds the line. */
export class DocumentField {
  /** An empty value is `undefined`. */
  readonly value: unknown;
  readonly #path: readonly (string | number)[];
  /** The same value with each scalar as it was typed, if that is known: `007`, not 7. */
  readonly #typed: unknown;

  constructor(value: unknown, path: readonly (string | number)[] = [], typed?: unknown) {
    this.#typed = typed;
    this.value = value ?? undefined;
    this.#path = path;
    if (path.length > depthMax) throw this.error(`it is nested deeper than ${depthMax}`);
  }

  /** This field, unless it is missing or empty. */
  get given(): DocumentField | undefined {
    return this.value === undefined || this.value === '' ? undefined : this;
  }

  at(name: string): DocumentField {
    const [value, typed] = [this.value, this.#typed].map((whole) =>
      isRecord(whole) ? findOwn(whole, name) : undefined,
    );
    return new DocumentField(value, [...this.#path, name], typed);
  }

  /** Throws unless it is a map with no other fields than these. */
  only(names: readonly string[]): this {
    const other = this.entries().find(([name]) => !names.includes(name));
    if (other !== undefined) throw other[1].error(`there is no such field; give ${names.join(', ')}`);
    return this;
  }

  /** The fields of a map; none if it is missing. */
  entries(): readonly (readonly [string, DocumentField])[] {
    if (this.value === undefined) return [];
    if (!isRecord(this.value)) throw this.expected('names with values');
    return Object.keys(this.value).map((name) => [name, this.at(name)]);
  }

  /** The items of a list. A single value counts as a list of one. */
  items(): readonly DocumentField[] {
    if (!Array.isArray(this.value)) return this.value === undefined ? [] : [this];
    const typed: readonly unknown[] = Array.isArray(this.#typed) ? this.#typed : [];
    return this.value.map((item, index) => new DocumentField(item, [...this.#path, index], typed[index]));
  }

  text(): string {
    if (typeof this.value === 'number') return typeof this.#typed === 'string' ? this.#typed : String(this.value);
    if (typeof this.value !== 'string' || this.value === '') throw this.expected('a text');
    return this.value;
  }

  /** Also reads a number in quotes, as other platforms write them. */
  number(): number {
    const number = findNumber(this.value);
    if (number === undefined) throw this.expected('a number');
    return number;
  }

  count(): number {
    const number = findNumber(this.value) ?? 0;
    if (!Number.isSafeInteger(number) || number < 1) throw this.expected('a whole number of at least 1');
    return number;
  }

  flag(): boolean {
    if (this.value === true || this.value === 'true') return true;
    if (this.value === false || this.value === 'false') return false;
    throw this.expected('true or false');
  }

  word<const Word extends string>(words: readonly Word[]): Word {
    const found = words.find((word) => word === this.value);
    if (found === undefined) throw this.expected(`one of ${words.join(', ')}`);
    return found;
  }

  expected(what: string): ClusterError {
    return this.error(`give ${what}${this.value === undefined ? '' : `, not ${describeGiven(this.value)}`}`);
  }

  error(why: string): ClusterError {
    const path = this.#path;
    const where = path.map((step) => (typeof step === 'number' ? `[${step}]` : `.${step}`)).join('');
    const message = where === '' ? why : `${where.replace(/^\./, '')}: ${why}`;
    return new ClusterError('invalid-options', message, { details: { path } });
  }
}

const depthMax = 64;

/** Whether a value has named fields. */
export function isRecord(value: unknown): value is Readonly<Record<string, unknown>> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !ArrayBuffer.isView(value);
}

/** Looks up a name from outside, which may be `constructor`. */
export function findOwn<T>(table: Readonly<Record<string, T>> | undefined, name: string): T | undefined {
  return table !== undefined && Object.hasOwn(table, name) ? table[name] : undefined;
}

/** A finite number, also from decimal text. */
export function findNumber(value: unknown): number | undefined {
  const isDecimal = typeof value === 'string' && /^\s*[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?\s*$/i.test(value);
  const number = isDecimal ? Number(value) : value;
  return typeof number === 'number' && Number.isFinite(number) ? number : undefined;
}
