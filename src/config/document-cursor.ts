import { isRecord, pathToText } from './field-errors.ts';
import type { Field, FieldError, FieldPath, Group, ReadOptions, Resolved, ResolvedShape, Shape } from './field.ts';
import { boolean, choice, number, text } from './kinds.ts';
import { readValue, toReadError } from './read.ts';
import { findSpelling } from './similar-names.ts';
import type { ClusterError } from '../base/errors.ts';
import { describeGiven } from '../base/option-checks.ts';
import { findOwn } from '../base/own-property.ts';

const scalarFields = { text: text(), number: number(), flag: boolean() };
const fileOptions: ReadOptions = { from: 'file', allowsEmpty: true };

/**
 * A cursor into a parsed YAML or JSON file, such as a product, a protocol profile or a bridge. It walks what one
 * declaration cannot describe: the models of other platforms, and fields whose meaning depends on others. Each value
 * that it reaches is read by a declared field. For example, `root.at('specs').at('unit').given?.text()` reads an
 * optional string.
 *
 * An invalid value throws `invalid-options`. The `details` of the error have the path of each problem, from which a
 * caller finds the line.
 */
export class DocumentCursor {
  /** The parsed value. `null` is normalized to `undefined`. */
  readonly value: unknown;
  readonly path: FieldPath;
  /** The value with each scalar as it was written in the file, if that is known: `007`, not 7. */
  readonly #asWritten: unknown;

  constructor(value: unknown, path: FieldPath = [], asWritten?: unknown) {
    this.#asWritten = asWritten;
    this.value = value ?? undefined;
    this.path = path;
    if (path.length > depthMax) throw this.error(`it is nested deeper than ${depthMax}`);
  }

  /** This field, unless it is missing or empty. */
  get given(): DocumentCursor | undefined {
    return this.value === undefined || this.value === '' ? undefined : this;
  }

  /** Returns a cursor at the same place with another value, such as some of the fields, or the long form of this one. */
  withValue(value: unknown): DocumentCursor {
    return new DocumentCursor(value, this.path, this.#asWritten);
  }

  /** Reads the value with a declared field. A conversion gets this very `options` object in its context. */
  read<F extends Field>(field: F, options?: ReadOptions): Resolved<F>;
  read(field: Field, options: ReadOptions = fileOptions): unknown {
    const errors: FieldError[] = [];
    const context = { value: this.value ?? null, asWritten: this.#asWritten, path: this.path, options, errors };
    const result = readValue(field, context);
    if (errors.length > 0) throw toReadError(errors);
    return result;
  }

  /** Returns the child field with exactly this name. Its value is `undefined` if there is none. */
  at(name: string): DocumentCursor {
    const [value, asWritten] = [this.value, this.#asWritten].map((container) =>
      isRecord(container) ? findOwn(container, name) : undefined,
    );
    return new DocumentCursor(value, [...this.path, name], asWritten);
  }

  /** Like `at`, but also accepts the other spellings of a field name, such as `one-of` for `oneOf`. */
  atAnySpelling(name: string): DocumentCursor {
    return this.at((isRecord(this.value) ? findSpelling(name, Object.keys(this.value)) : undefined) ?? name);
  }

  /**
   * Validates this field as a map with the schema `group`, and returns the parsed values. The fields named in `others`
   * are skipped, because the caller reads them itself. An empty string counts as a missing value.
   */
  fields<S extends Shape, Other extends string = never>(
    group: Group<S>,
    others?: readonly Other[],
  ): Omit<ResolvedShape<S>, Other>;
  fields(group: Group, others: readonly string[] = []): unknown {
    const skipped = new Set(others.map((name) => this.atAnySpelling(name).path.at(-1)));
    const entries = this.entries().filter(([name]) => !skipped.has(name));
    return this.withValue(Object.fromEntries(entries.map(([name, field]) => [name, field.given?.value ?? null]))).read(
      group,
    );
  }

  /**
   * Like `fields`, for a map with secrets, which may refer to environment variables. If a string stands where a boolean
   * or a collection is expected, the error does not quote it, because it may be a secret on the wrong line.
   */
  secrets<S extends Shape>(
    group: Group<S>,
    options: Pick<ReadOptions, 'variables' | 'variablePrefix'>,
  ): ResolvedShape<S>;
  secrets(group: Group, options: ReadOptions): unknown {
    return this.read(group, { ...fileOptions, ...options, hidesMisplacedScalars: true });
  }

  /** Returns the fields of a map, or none if the map is missing. */
  entries(): readonly (readonly [string, DocumentCursor])[] {
    if (this.value === undefined) return [];
    if (!isRecord(this.value)) throw this.expected('names with values');
    return Object.keys(this.value).map((name) => [name, this.at(name)]);
  }

  /** The items of a list. A single value counts as a list of one. */
  items(): readonly DocumentCursor[] {
    if (!Array.isArray(this.value)) return this.value === undefined ? [] : [this];
    const itemsAsWritten: readonly unknown[] = Array.isArray(this.#asWritten) ? this.#asWritten : [];
    return this.value.map((item, index) => new DocumentCursor(item, [...this.path, index], itemsAsWritten[index]));
  }

  text(): string {
    return this.read(scalarFields.text);
  }

  /**
   * Reads the name of a product or of a member of its model. Surrounding spaces are trimmed: they come from forms and
   * spreadsheets, and no device sends them.
   */
  name(): string {
    const name = this.text().trim();
    if (name === '') throw this.expected('a name');
    return name;
  }

  /** Whether the value is this word, ignoring case and surrounding spaces. */
  is(word: string): boolean {
    return typeof this.value === 'string' && this.value.trim().toLowerCase() === word.toLowerCase();
  }

  number(): number {
    return this.read(scalarFields.number);
  }

  flag(): boolean {
    return this.read(scalarFields.flag);
  }

  /** Reads a string that must be one of `words`. */
  oneOf<const Word extends string>(words: readonly Word[]): Word {
    return this.read(choice(words, { expected: `one of ${words.join(', ')}` }));
  }

  /** Returns an error which says that the field must be `what`. */
  expected(what: string): ClusterError {
    return this.error(`give ${what}${this.value === undefined ? '' : `, not ${describeGiven(this.value)}`}`);
  }

  /** Returns an error with the path of this field. With `about: 'name'`, its position is that of the field's name. */
  error(why: string, about: FieldError['about'] = 'value'): ClusterError {
    const { path } = this;
    return toReadError([{ path, about, message: path.length === 0 ? why : `${pathToText(path)}: ${why}` }]);
  }
}

const depthMax = 64;
