import type { Field, PresenceIn, Resolved, ResolvedShape, Shape } from '../../../config/field.ts';
import { read } from '../../../config/read.ts';
import type { RuleField, RuleFieldMap } from '../api.ts';

/** A field that can be read according to its declaration. */
interface ReadableField extends RuleField {
  readonly name: string;
  read(declared: Field): unknown;
}

/**
 * Reads the fields of one YAML map in a rule file, such as `alarm` or `http`. The shape declares the type and default
 * of each field. `find` returns a field that the file has. `missing` returns a placeholder for an absent one, which
 * reports an error when it is read.
 */
export class FieldMap<S extends Shape, F extends ReadableField> implements RuleFieldMap {
  readonly optional: (name: string) => F | undefined;
  readonly #shape: S;
  readonly #missing: (name: string) => F;

  constructor(shape: S, find: (name: string) => F | undefined, missing: (name: string) => F) {
    this.optional = find;
    this.#shape = shape;
    this.#missing = missing;
  }

  readonly required = (name: string): F => this.optional(name) ?? this.#missing(name);

  /** Returns the value of one field, or its default. */
  get<Name extends keyof S & string>(
    name: Name,
  ): Resolved<S[Name]> | (PresenceIn<S[Name]> extends 'optional' ? undefined : never);
  get(name: string): unknown {
    const declared = this.#shape[name];
    const field = declared?.traits.required === true ? this.required(name) : this.optional(name);
    if (declared === undefined || field !== undefined) return declared && field?.read(declared);
    return declared.traits.defaultValue === undefined ? undefined : read(declared, declared.traits.defaultValue);
  }

  /** Returns the values of all fields. */
  all(): ResolvedShape<S>;
  all(): unknown {
    const entries = Object.keys(this.#shape).map((name) => [name, this.get(name)] as const);
    return Object.fromEntries(entries.filter(([, value]) => value !== undefined));
  }

  /** Returns a view of this map in which `change` replaces or hides each field. */
  map(change: (field: F, name: string) => F | undefined): FieldMap<S, F> {
    const find = (name: string): F | undefined => {
      const field = this.optional(name);
      return field && change(field, name);
    };
    return new FieldMap(this.#shape, find, this.#missing);
  }

  /** Reports an error for each of these fields that is missing. */
  require(names: readonly (keyof S & string)[]): void {
    for (const [name, declared] of Object.entries(this.#shape)) {
      if (names.includes(name) && this.optional(name) === undefined) this.#missing(name).read(declared);
    }
  }

  /**
   * Reports an error for each of these fields that is present. The message reads "expected `expected`, found NAME
   * `found`", with the name of the field as NAME.
   */
  refuse(names: readonly string[], expected: string, found: string): void {
    for (const field of names.map(this.optional)) field?.refuse(expected, `${field.name} ${found}`);
  }
}
