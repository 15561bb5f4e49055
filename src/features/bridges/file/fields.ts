import { isPlainObject } from '../../../core/data.js';
import { ClusterError, errorText, readField, withoutCode } from '../../../core/errors.js';
import { checkInteger, optionError, secretOptionError } from '../../../core/option-checks.js';
import type { BridgeSettings } from '../api/bridge.js';
import type { BusEvent } from '../../../cluster/bus/api.js';
import type { SecretKeeper } from './secret-keeper.js';

/** The rule language. Each method throws for a mistake in the text. */
export interface Language {
  expression(text: string): (event: BusEvent) => unknown;
  condition(text: string): (event: BusEvent) => boolean;
  text(text: string): (event: BusEvent) => string;
  topic(text: string): (event: BusEvent) => string;
}

/** What all groups of a file share. */
export interface FieldTools {
  readonly language: (captures: readonly string[]) => Language;
  readonly secrets: SecretKeeper;
}

const unitsMs: Readonly<Record<string, number>> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };

/** Reads a group of fields, and remembers which names were asked for. */
export class Fields implements BridgeSettings {
  /** The names that expressions in this group know. */
  captures: readonly string[] = [];
  readonly #path: string;
  readonly #values: ReadonlyMap<string, unknown>;
  readonly #typed: unknown;
  readonly #tools: FieldTools;
  readonly #asked = new Set<string>();
  readonly #used = new Set<string>();
  readonly #groups = new Map<string, Fields>();

  /** `typed` has the same fields as they were typed, so that the password `0123` is not the number 123. */
  constructor(path: string, values: unknown, typed: unknown, tools: FieldTools) {
    if (!isGroup(values)) throw secretOptionError(path || 'the bridge', 'give fields with names', values);
    this.#path = path === '' ? '' : `${path}.`;
    this.#values = new Map(Object.entries(values));
    this.#typed = typed;
    this.#tools = tools;
  }

  names(): readonly string[] {
    return [...this.#values.keys()];
  }

  has(name: string): boolean {
    return this.#get(name) !== undefined;
  }

  isGroup(name: string): boolean {
    return isGroup(this.#get(name));
  }

  text(name: string): string | undefined {
    const value = this.#get(name);
    return value === undefined ? undefined : this.#toText(name, value, this.#typedOf(name));
  }

  texts(name: string): readonly string[] | undefined {
    if (!this.has(name)) return undefined;
    return [this.#get(name)].flat().map((item, index) => this.#toText(name, item, [this.#typedOf(name)].flat()[index]));
  }

  word<Word extends string>(name: string, words: readonly Word[]): Word | undefined {
    const text = this.text(name);
    const found = words.find((word) => word === text);
    if (text === undefined || found !== undefined) return found;
    throw optionError(this.#pathOf(name), `give one of ${words.join(', ')}`, text);
  }

  integer(name: string, least: number, most: number): number | undefined {
    const given = this.#get(name);
    if (given === undefined) return undefined;
    const value = typeof given === 'string' && /^\d+$/.test(given) ? Number(given) : given;
    checkInteger(this.#pathOf(name), value, least, most);
    return Number(value);
  }

  flag(name: string): boolean | undefined {
    const value = this.#get(name);
    if (value === undefined || typeof value === 'boolean') return value;
    return ['true', '1'].includes(this.word(name, ['true', 'false', '1', '0']) ?? '');
  }

  duration(name: string, unitMs = 1): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const [, count, unit = ''] = /^(\d{1,12}(?:\.\d+)?) ?(ms|s|m|h|d)?$/.exec(text) ?? [];
    if (count === undefined) throw optionError(this.#pathOf(name), 'give a time, such as 500ms, 5s or 1h', text);
    return Math.round(Number(count) * (unitsMs[unit] ?? unitMs));
  }

  /** Bytes of a size such as `64KB` or `1GiB`. A kilobyte has 1024 bytes. */
  size(name: string): number | undefined {
    const text = this.text(name);
    if (text === undefined) return undefined;
    const [, count, unit = ' '] = /^([1-9]\d{0,14}) ?(?:([kmgt])i?)?b?$/.exec(text.toLowerCase()) ?? [];
    if (count === undefined) throw optionError(this.#pathOf(name), 'give a size, such as 64KB or 1GB', text);
    return Number(count) * 1024 ** ' kmgt'.indexOf(unit);
  }

  secret(name: string): (() => Promise<string>) | undefined {
    const read = this.source(name);
    return read === undefined ? undefined : async () => this.#tools.secrets.keep(await read());
  }

  /** Like `secret`, for a value that reports may show. */
  source(name: string): (() => Promise<string>) | undefined {
    if (!this.isGroup(name)) {
      const text = this.text(name);
      return text === undefined ? undefined : () => Promise.resolve(text);
    }
    const place = this.section(name);
    const read = place.outside('env', 'env') ?? place.outside('file', 'file');
    if (read === undefined) throw this.fault(name, 'give a text, { env: NAME } or { file: PATH }');
    return read;
  }

  /** A field that names a variable or a file of the node. */
  outside(name: string, kind: 'env' | 'file'): (() => Promise<string>) | undefined {
    return this.parse(name, (text) => this.#tools.secrets.source(kind, text));
  }

  expression(name: string): ((event: BusEvent) => unknown) | undefined {
    if (!this.isGroup(name)) return this.parse(name, (text) => this.language.expression(text));
    const group = this.section(name);
    const fields = group.names().map((field) => [field, group.expression(field)] as const);
    return (event) => Object.fromEntries(fields.map(([field, read]) => [field, read?.(event) ?? null]));
  }

  template(name: string): ((event: BusEvent) => string) | undefined {
    return this.parse(name, (text) => (/[{}]/.test(text) ? this.language.text(text) : () => text));
  }

  get language(): Language {
    return this.#tools.language(this.captures);
  }

  /** Converts a text, and names the field if that throws. */
  parse<Value>(name: string, convert: (text: string) => Value): Value | undefined {
    const text = this.text(name);
    return text === undefined ? undefined : this.checked(name, () => convert(text));
  }

  checked<Value>(name: string, read: () => Value): Value {
    try {
      return read();
    } catch (error) {
      throw this.fault(name, withoutCode(errorText(error)));
    }
  }

  group(name: string): Fields | undefined {
    return this.has(name) ? this.section(name) : undefined;
  }

  /** A group that is empty if it is missing. */
  section(name: string): Fields {
    return this.#open(this.#pathOf(name), this.#get(name) ?? {}, this.#typedOf(name));
  }

  /** An item that is only a text counts as the field `short`. */
  groups(name: string, short?: string): readonly Fields[] {
    const typed = [this.#typedOf(name)].flat();
    return [this.#get(name) ?? []].flat().map((item: unknown, index) => {
      const values = short !== undefined && typeof item === 'string' ? { [short]: item } : item;
      return this.#open(`${this.#pathOf(name)}[${index}]`, values, typed[index]);
    });
  }

  fault(name: string, todo: string): Error {
    return new ClusterError('invalid-options', `${this.#pathOf(name)}: ${todo}`);
  }

  /** Throws for a field that nobody has read. */
  checkAllRead(): void {
    const unknown = this.names().find((name) => !this.#used.has(name));
    if (unknown !== undefined) {
      throw this.fault(unknown, `this field is not used here; known are ${[...this.#asked].join(', ')}`);
    }
    for (const group of this.#groups.values()) group.checkAllRead();
  }

  #open(path: string, values: unknown, typed: unknown): Fields {
    const known = this.#groups.get(path);
    if (known !== undefined) return known;
    const group = new Fields(path, values, typed, this.#tools);
    group.captures = this.captures;
    this.#groups.set(path, group);
    return group;
  }

  #get(name: string): unknown {
    const given = this.#givenName(name);
    this.#asked.add(name);
    this.#used.add(given);
    return this.#values.get(given) ?? undefined;
  }

  #givenName(name: string): string {
    return this.#values.has(name) ? name : (this.names().find((given) => toPlain(given) === toPlain(name)) ?? name);
  }

  #pathOf(name: string): string {
    return this.#path + this.#givenName(name);
  }

  #typedOf(name: string): unknown {
    return readField(this.#typed, this.#givenName(name));
  }

  #toText(name: string, value: unknown, typed: unknown): string {
    if (typeof value === 'string') return value;
    if (typeof value === 'number' || typeof value === 'boolean') {
      return typeof typed === 'string' ? typed : String(value);
    }
    throw secretOptionError(this.#pathOf(name), 'give a text, in quotes if it begins with a brace', value);
  }
}

function toPlain(name: string): string {
  return name.replaceAll('_', '').toLowerCase();
}

function isGroup(value: unknown): value is object {
  return typeof value === 'object' && value !== null && isPlainObject(value);
}
