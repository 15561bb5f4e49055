import { assert } from '../../../base/assert.ts';
import { ClusterError, errorText, readField, withoutCode } from '../../../base/errors.ts';
import { secretOptionError } from '../../../base/option-checks.ts';
import { toJson } from '../../../base/plain-json.ts';
import { isRecord, pathToText } from '../../../config/field-errors.ts';
import {
  type Field,
  type FieldError,
  type FieldPath,
  type Group,
  type ReadOptions,
  type Resolved,
  type Shape,
  findShortName,
} from '../../../config/field.ts';
import { boolean, choice, count, duration, fields } from '../../../config/kinds.ts';
import { findField, read } from '../../../config/read.ts';
import { findNumber } from '../../../config/read-leaf.ts';
import { findSpelling } from '../../../config/similar-names.ts';
import type { BridgeSettings } from '../api/bridge.ts';
import {
  anyString,
  bridgeSecret,
  expression,
  type Language,
  type EventFunction,
  type SecretReader,
  template,
  stringList,
  toolsByOptions,
} from './field-kinds.ts';
import type { SecretRedactor } from './secret-redactor.ts';

/** The expression compiler and the secrets, which all field groups of a bridge file share. */
export interface FieldTools {
  readonly language: (captures: readonly string[]) => Language;
  readonly secrets: SecretRedactor;
}

/** `FieldTools` plus the options for parsing the values of the file. */
export interface FileReading extends FieldTools {
  readonly options: ReadOptions;
}

/**
 * Parses the fields that a schema declares. It is for the built-in connectors, because custom ones only have the
 * methods of `BridgeSettings`.
 */
export function parseFields<G extends Group>(settings: BridgeSettings, schema: G): Resolved<G> {
  assert(settings instanceof Fields, 'a built-in end gets the fields of a file');
  return settings.parseGroup(schema);
}

/**
 * One group of fields in a bridge file, such as its top level or one item of `forwards`. The bridge and its connector,
 * the code that speaks to the external system, each parse their own fields from it. The group records which fields were
 * read, so that `checkAllRead` can reject the rest as unknown.
 */
export class Fields implements BridgeSettings {
  /** Variable names that expressions in this group may use, such as the captures of a topic pattern. */
  captures: readonly string[] = [];
  readonly #path: FieldPath;
  readonly #values: Readonly<Record<string, unknown>>;
  readonly #sourceStrings: unknown;
  readonly #file: FileReading;
  /** Names that callers have requested. The error for an unknown field lists them. */
  readonly #knownNames = new Set<string>();
  /** Keys that were read, as the file spells them. */
  readonly #readKeys = new Set<string>();
  readonly #groups = new Map<string, Fields>();

  /**
   * `sourceStrings` holds the same fields as raw source strings, so that the password `0123` is not read as the number
   * 123.
   */
  constructor(path: FieldPath, values: unknown, sourceStrings: unknown, file: FileReading) {
    if (!isRecord(values)) throw secretOptionError(pathToText(path) || 'the bridge', 'give fields with names', values);
    this.#path = path;
    this.#values = values;
    this.#sourceStrings = sourceStrings;
    this.#file = file;
  }

  /** Parses the fields that the schema declares, and marks them as read. Other fields are left for later calls. */
  parseGroup<G extends Group>(schema: G): Resolved<G> {
    const { language, secrets } = this.#file;
    const options = { ...this.#file.options, asWritten: this.#sourceStrings, path: this.#path, allowsEmpty: true };
    const declaredEntries = Object.entries(this.#values).filter(
      ([key]) => findField(schema.shape, key, options) !== undefined,
    );
    for (const [key] of declaredEntries) this.#readKeys.add(key);
    for (const [name, field] of Object.entries(schema.shape)) {
      // A second spelling (`isOld`) is accepted, but not suggested.
      if (field.traits.isOld !== true) this.#knownNames.add(findShortName(schema.shape, name, field) ?? name);
    }
    const { captures } = this;
    // The parsers of expression and secret fields only receive `options`, and look up their tools by that object.
    toolsByOptions.set(options, {
      secrets,
      get language() {
        return language(captures);
      },
    });
    try {
      return read(schema, Object.fromEntries(declaredEntries), options);
    } catch (error) {
      const errors = readField(error, 'details');
      throw Array.isArray(errors) ? this.#createError(withoutCode(errorText(error)), errors) : error;
    }
  }

  /** Parses a single field of a schema, and marks it as read. */
  parseField<S extends Shape, Name extends keyof S & string>(
    { shape }: Group<S>,
    name: Name,
  ): Resolved<S[Name]> | undefined {
    return this.#readOne<S[Name]>(name, shape[name]);
  }

  names(): readonly string[] {
    return Object.keys(this.#values);
  }

  /** Returns each field as a normalized name and a JSON value, sorted by name. Does not mark the fields as read. */
  toSortedEntries(): readonly (readonly [name: string, text: string])[] {
    return Object.entries(this.#values)
      .filter(([, value]) => value !== undefined && value !== null)
      .map(([name, value]) => [name.toLowerCase().replaceAll(/[_-]/g, ''), toJson(value)] as const)
      .toSorted(([left], [right]) => (left < right ? -1 : 1));
  }

  text(name: string): string | undefined {
    return this.#readOne(name, anyString);
  }

  texts(name: string): readonly string[] | undefined {
    return this.#readOne(name, stringList);
  }

  word<Word extends string>(name: string, words: readonly Word[]): Word | undefined {
    return this.#readOne(name, choice(words));
  }

  integer(name: string, min: number, max: number): number | undefined {
    return this.#readOne(name, count({ min, max }));
  }

  flag(name: string): boolean | undefined {
    return this.#readOne(name, boolean());
  }

  duration(name: string, unitMs = 1): number | undefined {
    // A number without a unit is in `unitMs`. -1 means that the value is not such a number.
    const bareNumber = findNumber(this.text(name)) ?? -1;
    return bareNumber < 0 ? this.#readOne(name, duration({ min: 0 })) : Math.round(bareNumber * unitMs);
  }

  secret(name: string): SecretReader | undefined {
    return this.#readOne(name, bridgeSecret);
  }

  expression(name: string): EventFunction<unknown> | undefined {
    return this.#readOne(name, expression);
  }

  template(name: string): EventFunction<string> | undefined {
    return this.#readOne(name, template);
  }

  group(name: string): Fields | undefined {
    const key = this.#markAsRead(name);
    const values = readField(this.#values, key) ?? undefined;
    return values === undefined ? undefined : this.#openGroup([key], values, readField(this.#sourceStrings, key));
  }

  /**
   * Opens each item of a list as a group. A plain string item stands for a group with only the field `shorthandField`.
   */
  groups(name: string, shorthandField?: string): readonly Fields[] {
    const key = this.#markAsRead(name);
    const items = readField(this.#values, key) ?? [];
    const sourceStrings = [readField(this.#sourceStrings, key)].flat();
    return [items].flat().map((item: unknown, index) => {
      const values = shorthandField !== undefined && typeof item === 'string' ? { [shorthandField]: item } : item;
      return this.#openGroup(Array.isArray(items) ? [key, index] : [key], values, sourceStrings[index]);
    });
  }

  /** Creates the error to throw for an invalid field. `hint` tells the user what to write. */
  fault(name: string, hint: string): Error {
    const key = this.#findKey(name);
    const message = `${pathToText([...this.#path, key])}: ${hint}`;
    return this.#createError(message, [{ path: [key], about: 'name', message }]);
  }

  /** Throws if this group or a nested one has a field that was never read. */
  checkAllRead(): void {
    const unknown = this.names().find((name) => !this.#readKeys.has(name));
    if (unknown !== undefined) {
      throw this.fault(unknown, `this field is not used here; known are ${[...this.#knownNames].join(', ')}`);
    }
    for (const group of this.#groups.values()) group.checkAllRead();
  }

  /**
   * Parses one field through a temporary group that contains only this field. The parser accepts several spellings of a
   * name, so it would otherwise confuse two headers or columns whose names differ only in letter case.
   */
  #readOne<F extends Field>(name: string, field: F): Resolved<F> | undefined;
  #readOne(name: string, field: Field): unknown {
    const key = this.#markAsRead(name);
    const values = Object.hasOwn(this.#values, key) ? { [key]: this.#values[key] } : {};
    const singleField = new Fields(this.#path, values, this.#sourceStrings, this.#file);
    singleField.captures = this.captures;
    return readField(singleField.parseGroup(fields({ [key]: field })), key);
  }

  #markAsRead(name: string): string {
    const key = this.#findKey(name);
    this.#knownNames.add(name);
    this.#readKeys.add(key);
    return key;
  }

  #findKey(name: string): string {
    return findSpelling(name, this.names()) ?? name;
  }

  #openGroup(relativePath: FieldPath, values: unknown, sourceStrings: unknown): Fields {
    const group =
      this.#groups.get(pathToText(relativePath)) ??
      new Fields([...this.#path, ...relativePath], values, sourceStrings, this.#file);
    if (!this.#groups.has(pathToText(relativePath))) group.captures = this.captures;
    this.#groups.set(pathToText(relativePath), group);
    return group;
  }

  /**
   * Builds the `invalid-options` error. Paths are made relative to the root of the file, so that the YAML reader can
   * locate them.
   */
  #createError(message: string, errors: readonly FieldError[]): ClusterError {
    const details = errors.map(({ path, ...rest }) => ({ ...rest, path: [...this.#path, ...path] }));
    return new ClusterError('invalid-options', message, { details });
  }
}
