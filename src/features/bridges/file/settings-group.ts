import { assert } from '../../../base/assert.ts';
import { readField } from '../../../base/errors.ts';
import { secretOptionError } from '../../../base/option-checks.ts';
import { toJson } from '../../../base/plain-json.ts';
import { isRecord, pathToText } from '../../../config/field-errors.ts';
import {
  type Field,
  type Group,
  type ReadOptions,
  type Resolved,
  type Shape,
  findShortName,
} from '../../../config/field.ts';
import { boolean, choice, count, duration, fields } from '../../../config/kinds.ts';
import { findField } from '../../../config/read.ts';
import { findNumber } from '../../../config/read-leaf.ts';
import { findSpelling } from '../../../config/similar-names.ts';
import type { DocumentCursor } from '../../../config/document-cursor.ts';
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
  assert(settings instanceof SettingsGroup, 'a built-in end gets the fields of a file');
  return settings.parseGroup(schema);
}

/**
 * One group of fields in a bridge file, such as its top level or one item of `forwards`. The bridge and its connector,
 * the code that speaks to the external system, each parse their own fields from it. The group records which fields were
 * read, so that `checkAllRead` can reject the rest as unknown. The cursor knows the path and the source text.
 */
export class SettingsGroup implements BridgeSettings {
  /** Variable names that expressions in this group may use, such as the captures of a topic pattern. */
  captures: readonly string[] = [];
  readonly #cursor: DocumentCursor;
  readonly #values: Readonly<Record<string, unknown>>;
  readonly #file: FileReading;
  /** Names that callers have requested. The error for an unknown field lists them. */
  readonly #knownNames = new Set<string>();
  /** Keys that were read, as the file spells them. */
  readonly #readKeys = new Set<string>();
  readonly #groups = new Map<string, SettingsGroup>();

  constructor(cursor: DocumentCursor, file: FileReading) {
    const { value, path } = cursor;
    if (!isRecord(value)) throw secretOptionError(pathToText(path) || 'the bridge', 'give fields with names', value);
    this.#cursor = cursor;
    this.#values = value;
    this.#file = file;
  }

  /** Parses the fields that the schema declares, and marks them as read. Other fields are left for later calls. */
  parseGroup<G extends Group>(schema: G): Resolved<G> {
    for (const [name, field] of Object.entries(schema.shape)) {
      // A second spelling (`isOld`) is accepted, but not suggested.
      if (field.traits.isOld !== true) this.#knownNames.add(findShortName(schema.shape, name, field) ?? name);
    }
    const keys = this.names().filter((key) => findField(schema.shape, key, this.#file.options) !== undefined);
    for (const key of keys) this.#readKeys.add(key);
    return this.#parse(schema, keys);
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

  group(name: string): SettingsGroup | undefined {
    const cursor = this.#cursor.at(this.#markAsRead(name));
    return cursor.value === undefined ? undefined : this.#openGroup(cursor);
  }

  /**
   * Opens each item of a list as a group. A plain string item stands for a group with only the field `shorthandField`.
   */
  groups(name: string, shorthandField?: string): readonly SettingsGroup[] {
    const items = this.#cursor.at(this.#markAsRead(name)).items();
    return items.map((item) => {
      const isShort = shorthandField !== undefined && typeof item.value === 'string';
      return this.#openGroup(isShort ? item.withValue({ [shorthandField]: item.value }) : item);
    });
  }

  /** Creates the error to throw for an invalid field. `hint` tells the user what to write. */
  fault(name: string, hint: string): Error {
    return this.#cursor.atAnySpelling(name).error(hint, 'name');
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
   * Parses one field from its key alone. The parser accepts several spellings of a name, so it would otherwise confuse
   * two headers or columns whose names differ only in letter case.
   */
  #readOne<F extends Field>(name: string, field: F): Resolved<F> | undefined;
  #readOne(name: string, field: Field): unknown {
    const key = this.#markAsRead(name);
    return readField(this.#parse(fields({ [key]: field }), Object.hasOwn(this.#values, key) ? [key] : []), key);
  }

  #parse<G extends Group>(schema: G, keys: readonly string[]): Resolved<G> {
    const { language, secrets } = this.#file;
    const { captures } = this;
    const options = { ...this.#file.options, allowsEmpty: true };
    // The parsers of expression and secret fields only receive `options`, and look up their tools by that object.
    toolsByOptions.set(options, {
      secrets,
      get language() {
        return language(captures);
      },
    });
    return this.#cursor
      .withValue(Object.fromEntries(keys.map((key) => [key, this.#values[key]])))
      .read(schema, options);
  }

  #markAsRead(name: string): string {
    const key = findSpelling(name, this.names()) ?? name;
    this.#knownNames.add(name);
    this.#readKeys.add(key);
    return key;
  }

  #openGroup(cursor: DocumentCursor): SettingsGroup {
    return this.#groups.getOrInsertComputed(pathToText(cursor.path), () =>
      Object.assign(new SettingsGroup(cursor, this.#file), { captures: this.captures }),
    );
  }
}
