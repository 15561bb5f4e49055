/**
 * The types with which configuration is declared: the options of a node, the config file, and the documents of
 * resources such as rules. Each value is declared once as a `Field`, and its validation, TypeScript types, JSON Schema
 * and reference are derived from that. `kinds.ts` creates fields, and `read.ts` *reads* a value, which means to
 * validate it, convert it and fill in its defaults.
 *
 * A field consists of a *form*, which is its kind with the constraints, and *traits*, such as its default or its flag.
 */
import type { BareUnit, Duration, Size } from './units.ts';

/** Whether a field is required, has a default (`defaultValue`), or is optional. */
export type Presence = 'required' | 'defaulted' | 'optional';

/**
 * The declaration of one configuration value. `In` is the type that a program passes, and `Out` is the type after
 * reading. `Alias` has its further names, or is `string` if it has none. A declaration is plain data, so it costs nothing at startup.
 */
export interface Field<In = unknown, Out = unknown, Is extends Presence = Presence, Alias extends string = string> {
  readonly form: Form;
  readonly traits: Traits;
  /** A phantom property that only carries the types. It is never set. */
  readonly types?: { readonly given: In; readonly resolved: Out; readonly presence: Is; readonly alias: Alias };
}

/** Fields by name. */
export type Shape = Readonly<Record<string, Field>>;

/** A field that consists of named fields. Spread `shape` to use them in another group. */
export interface Group<Fields extends Shape = Shape, Is extends Presence = Presence> extends Field<
  GivenShape<Fields>,
  ResolvedShape<Fields>,
  Is
> {
  readonly shape: Fields;
}

/** The type that a program may pass for a field. */
export type Given<F extends Field> = NonNullable<F['types']>['given'];

/** The type that reading a field returns. */
export type Resolved<F extends Field> = NonNullable<F['types']>['resolved'];

/** The options that every kind of field accepts. */
export interface Traits<In = unknown> {
  /** The default value, in the form that a program would pass. */
  readonly defaultValue?: In;
  /** The field must be given. */
  readonly required?: boolean;
  /**
   * Further names of the field, such as those of the last release or of another product's files. They compile, but
   * errors and the reference do not list them. An alias of `drainMs` takes a number only if it ends in `Ms` too.
   */
  readonly aliases?: readonly string[];
  /**
   * The field is accepted only because stored resources or existing files have it. Errors, help and the reference do
   * not suggest it.
   */
  readonly isOld?: boolean;
  /** The field treats `null` as absent, also in files. */
  readonly takesNull?: boolean;
  /**
   * Set for a secret that is a URL. In `?password=${PASSWORD}`, the value of the variable is then percent-encoded, so
   * that a `&` in it does not begin another parameter.
   */
  readonly isUrl?: boolean;
  /** Rewrites the value before it is read. */
  readonly prepare?: (value: unknown) => unknown;
  /**
   * Describes the accepted values in errors, instead of the kind's own description. For example:
   * `a topic, such as /a/b`.
   */
  readonly expected?: string;
  /**
   * Description for `--help` and OpenAPI, which are generated at run time. Schemas and the reference use the doc
   * comment.
   */
  readonly about?: string;
  /** The doc comment of the field. Only the build sets it, when it writes schemas and the reference. */
  readonly doc?: string;
  /** The flag of the command line, such as `--mqtt-acl <file>`. */
  readonly flag?: string;
  /** The environment variable, such as `SCALEBUS_MQTT_ACL`. */
  readonly variable?: string;
  /** For a field inside a group: a second name at the top of the config file, such as `tlsCert`. */
  readonly key?: string;
}

/** The lowest and the highest value that is allowed. */
export interface Range {
  readonly min: number;
  readonly max: number;
}

/**
 * The form of a field that has no nested fields.
 * - A `duration` that is given as a plain number has the unit `bare`.
 * - A `secret` with `isLate` is resolved at each use instead of when it is read.
 * - `data` accepts any value that a file can hold.
 * - `code` is a value that can only be set in code, such as a function.
 */
export type LeafForm =
  | ({ readonly kind: 'text'; readonly pattern: RegExp | undefined } & Range)
  | { readonly kind: 'name' | 'boolean' | 'address' | 'time' }
  | { readonly kind: 'path'; readonly takesPem: boolean; readonly isSecret: boolean }
  | ({ readonly kind: 'count' | 'number' | 'size' } & Range)
  | ({ readonly kind: 'duration'; readonly bare: BareUnit | undefined; readonly hasFractions: boolean } & Range)
  | { readonly kind: 'choice'; readonly words: readonly (string | number | boolean)[] }
  | { readonly kind: 'secret'; readonly min: number; readonly isLate: boolean }
  | { readonly kind: 'data' }
  | { readonly kind: 'code'; readonly isValid: (value: unknown) => boolean };

/**
 * The kind of a field, with its constraints and nested fields.
 * - A `list` with `single` also accepts one item, or with `commas` a comma-separated string.
 * - A `union` is one of several groups. `tag` is the name of the field that selects the group.
 * - `either` accepts a value that fits one of its choices.
 * - `lazy` returns its field on demand, which allows recursive declarations.
 * - `converted` reads the field `from`, and passes the result to `convert`.
 */
export type Form =
  | LeafForm
  | ({ readonly kind: 'list'; readonly item: Field; readonly single: boolean | 'commas' } & Range)
  | { readonly kind: 'map'; readonly item: Field; readonly max?: number }
  | { readonly kind: 'group'; readonly shape: Shape }
  | { readonly kind: 'union'; readonly tag: string; readonly groups: Readonly<Record<string, Group>> }
  | { readonly kind: 'either'; readonly choices: readonly Field[] }
  | { readonly kind: 'lazy'; readonly get: () => Field }
  | { readonly kind: 'converted'; readonly from: Field; convert(value: unknown, reading: ReadContext): unknown };

/** The presence that these traits declare. */
export type PresenceOf<T> = T extends { readonly required: true }
  ? 'required'
  : T extends { readonly defaultValue: unknown }
    ? 'defaulted'
    : 'optional';

/** The aliases that these traits declare, or else `Otherwise`. */
export type AliasOf<T, Otherwise extends string = string> = T extends {
  readonly aliases: readonly (infer Alias extends string)[];
}
  ? Alias
  : Otherwise;

/** The aliases of a field, or `string` if it has none. */
export type AliasIn<F extends Field> = NonNullable<F['types']>['alias'];

/** The presence of a field. */
export type PresenceIn<F extends Field> = NonNullable<F['types']>['presence'];

/**
 * Removes the unit from a name: `drain` for `drainMs`, and `packetMax` for `packetBytesMax`. `findShortName` does the
 * same at run time.
 */
type WithoutUnit<Name, In> = [Duration] extends [In]
  ? Without<Name, 'Ms'>
  : [Size] extends [In]
    ? Without<Name, 'Bytes'>
    : never;
type Without<Name, Unit extends string> = Name extends `${infer Stem}${Unit}`
  ? Stem
  : Name extends `${infer Stem}${Unit}Max`
    ? `${Stem}Max`
    : never;
/** The short name of a field, or `never` if it has none or another field has that name. */
type ShortName<S extends Shape, Name extends keyof S> = Exclude<WithoutUnit<Name, Given<S[Name]>>, keyof S>;

/**
 * The input type under a field's declared name. A name that contains its unit takes only a number, because a string
 * such as `5s` goes under the short name.
 */
type GivenAt<S extends Shape, Name extends keyof S> = [ShortName<S, Name>] extends [never] ? Given<S[Name]> : number;
/** The aliases of a field, or `never` if it has none. */
type AliasName<F extends Field> = string extends AliasIn<F> ? never : AliasIn<F>;
/** The aliases that take a number, like the declared name `drainMs`. */
type NumberAlias<S extends Shape, Name extends keyof S> = [ShortName<S, Name>] extends [never]
  ? never
  : Extract<AliasName<S[Name]>, `${string}${'Ms' | 'Bytes'}${'' | 'Max'}`>;
/** The names of a field, other than the declared one, that take what its short name would take. */
type OtherName<S extends Shape, Name extends keyof S> =
  | ShortName<S, Name>
  | Exclude<AliasName<S[Name]>, NumberAlias<S, Name>>;
type GivenAtOther<S extends Shape, Name extends keyof S> = [ShortName<S, Name>] extends [never]
  ? Given<S[Name]>
  : Exclude<Given<S[Name]>, number>;
/** True if the declared name must be present. A required field with other names may be given under any of them. */
type IsMandatoryName<S extends Shape, Name extends keyof S> =
  PresenceIn<S[Name]> extends 'required' ? ([OtherName<S, Name>] extends [never] ? true : false) : false;

/**
 * Renames a key of a mapped type to `To` without losing its doc comment, so that `drain` gets the hover text of
 * `drainMs`. TypeScript keeps the comment only if the new key is assignable to the old one. It checks that once, with
 * `string` in place of `Name`; this type then gives `From`, which passes. For every real field name it gives `To`.
 */
type Renamed<Name, From, To> = Name extends string ? (string extends Name ? From : To) : never;
/** Merges an intersection into one object type, which editors display more clearly. */
type Flat<T> = { [Name in keyof T]: T[Name] };

/** The object type that a program may pass for a shape. */
export type GivenShape<S extends Shape> = Flat<
  { readonly [Name in keyof S as IsMandatoryName<S, Name> extends true ? Name : never]: Given<S[Name]> } & {
    readonly [Name in keyof S as IsMandatoryName<S, Name> extends true ? never : Name]?: GivenAt<S, Name> | undefined;
  } & {
    readonly [Name in keyof S as Renamed<Name, Name, OtherName<S, Name>>]?: GivenAtOther<S, Name> | undefined;
  } & { readonly [Name in keyof S as Renamed<Name, Name, NumberAlias<S, Name>>]?: number | undefined }
>;

/** The object type that reading a shape returns. A field with neither a value nor a default is omitted. */
export type ResolvedShape<S extends Shape> = Flat<
  { readonly [Name in keyof S as PresenceIn<S[Name]> extends 'optional' ? never : Name]: Resolved<S[Name]> } & {
    readonly [Name in keyof S as PresenceIn<S[Name]> extends 'optional' ? Name : never]?: Resolved<S[Name]>;
  }
>;

/** Environment variables by name. */
export type Variables = Readonly<Record<string, string | undefined>>;

/** The path to a value: field names as the user wrote them, and list indexes. */
export type FieldPath = readonly (string | number)[];

/** How a value is read. */
export interface ReadOptions {
  /**
   * Where the value comes from. `code` requires the declared types. `text` (flags, variables, queries) also parses
   * numbers and booleans from strings. `file` does that too, and resolves secrets.
   * @defaultValue 'code'
   */
  readonly from?: 'code' | 'text' | 'file';
  /** The owner of the options, such as `createNode`. Errors then say `option port: …`. */
  readonly ownerName?: string;
  /** Prefix of each path in errors, such as `['registry']`. */
  readonly path?: FieldPath;
  /** The same value, with each scalar as its source text: `'0123'` for 123, and the file name for `!file`. */
  readonly asWritten?: unknown;
  /**
   * Does not fill in defaults, for definitions that are stored and compared. The result may then be missing fields that
   * its type declares.
   */
  readonly withoutDefaults?: boolean;
  /** Drops unknown fields without an error, for inputs from nodes of a later version. */
  readonly allowsUnknown?: boolean;
  /**
   * Treats a field with nothing after its colon as absent. With `except-data`, a field that accepts any value keeps its
   * `null`.
   * @defaultValue it is refused
   */
  readonly allowsEmpty?: boolean | 'except-data';
  /**
   * Hides in errors a string that is given in place of a boolean, a list or a group. It may be a secret on the wrong
   * line.
   */
  readonly hidesMisplacedScalars?: boolean;
  /**
   * Refuses a number such as `20.000`, which is twenty thousand in many countries. Stored documents may have one, so
   * this check is off by default.
   */
  readonly rejectsThousandsSeparator?: boolean;
  /**
   * Resolves a relative path.
   * @defaultValue it stays as it is
   */
  readonly toPath?: (path: string) => string;
  /**
   * The environment variables that secrets may refer to, with placeholders such as `${NAME}`.
   * @defaultValue their names are checked, and a stand-in takes the place of the value
   */
  readonly variables?: Variables | undefined;
  /** Secrets may name only variables that begin with this. */
  readonly variablePrefix?: string;
  /** Returns the text of the file for `{ file: PATH }` in a `secret()`. @defaultValue that form is refused */
  readonly readFile?: (path: string) => string;
  /** Treats placeholders as literal text, for a document that was stored before placeholders were supported. */
  readonly keepsPlaceholders?: boolean | undefined;
  /** Receives a warning for each placeholder that is not expanded. */
  readonly warn?: ((message: string) => void) | undefined;
}

/** One validation error. The message begins with the name of the field. */
export interface FieldError {
  readonly path: FieldPath;
  readonly message: string;
  /**
   * What is wrong. `type`: the value has the wrong type. `name`: the name of the field is wrong. `value`: anything
   * else.
   */
  readonly about: 'type' | 'name' | 'value';
}

/** The state of reading one value. */
export interface ReadContext {
  readonly value: unknown;
  /** The same value with each scalar as its source text, such as `'0123'` where YAML has read 123. */
  readonly asWritten: unknown;
  readonly path: FieldPath;
  readonly options: ReadOptions;
  /** Collects the errors of the whole input, so that they are reported together. */
  readonly errors: FieldError[];
  /** The value was given under the name without `Ms`, so it must have a unit. */
  readonly needsUnit?: boolean;
  /** The name under which the field is declared, such as `timeoutMs` if the value was given as `timeout`. */
  readonly declaredName?: string;
}

/** Returns the form of a field as users write it, before any conversion. */
export function formOf({ form }: Field): Exclude<Form, { readonly kind: 'converted' }> {
  return form.kind === 'converted' ? formOf(form.from) : form;
}

/**
 * Returns the short name of a duration or size, such as `drain` for `drainMs`. Under that name, the value is written
 * with a unit, as in `drain: 5s`. Returns `undefined` for other kinds, or if the shape already has that name.
 */
export function findShortName(shape: Shape, name: string, field: Field): string | undefined {
  const { kind } = formOf(field);
  if (kind !== 'duration' && kind !== 'size') return undefined;
  const short = name.replace(kind === 'duration' ? /Ms(?=(?:Max)?$)/ : /Bytes(?=(?:Max)?$)/, '');
  return Object.hasOwn(shape, short) ? undefined : short;
}

/** Whether a field contains a secret at any depth. */
export function holdsSecret(field: Field): boolean {
  const form = formOf(field);
  if (form.kind === 'list' || form.kind === 'map') return holdsSecret(form.item);
  if (form.kind === 'group') return Object.values(form.shape).some(holdsSecret);
  if (form.kind === 'union') return Object.values(form.groups).some(holdsSecret);
  if (form.kind === 'either') return form.choices.some(holdsSecret);
  return form.kind === 'secret' || (form.kind === 'path' && form.isSecret);
}

/** Whether a field can be set in a file, as opposed to only in code. */
export function isAllowedInFile(field: Field): boolean {
  const form = formOf(field);
  if (form.kind === 'list' || form.kind === 'map') return isAllowedInFile(form.item);
  return form.kind === 'either' ? form.choices.some(isAllowedInFile) : form.kind !== 'code';
}
