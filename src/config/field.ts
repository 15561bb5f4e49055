import type { BareUnit, Duration, Size } from './units.js';

/** Whether a field must be given, has a default, or may stay missing. */
export type Presence = 'required' | 'usual' | 'optional';

/** The declaration of one value. A program gives `In`, and reading makes `Out` of it. A declaration is only data, so it costs nothing at the start. */
export interface Field<In = unknown, Out = unknown, Is extends Presence = Presence> {
  readonly form: Form;
  readonly traits: Traits;
  /** Never set. It carries the types. */
  readonly types?: { readonly given: In; readonly resolved: Out; readonly presence: Is };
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

/** What a program may give for a field. */
export type Given<F extends Field> = NonNullable<F['types']>['given'];

/** What reading a field returns. */
export type Resolved<F extends Field> = NonNullable<F['types']>['resolved'];

/** What every kind of field may declare. */
export interface Traits<In = unknown> {
  /** The default, written as a program would give it. */
  readonly usual?: In;
  /** The field must be given. */
  readonly required?: boolean;
  /** Older names, which are read but not shown. */
  readonly aliases?: readonly string[];
  /** The field is only read for old files and programs. Errors and the reference do not offer it. */
  readonly isOld?: boolean;
  /** For a group that has always taken this from programs: fields that are `null` count as not given, or unknown fields are dropped. */
  readonly forgives?: 'null' | 'unknown';
  /** For a field that has always taken `null`, also in files. It counts as not given. */
  readonly takesNull?: boolean;
  /** For a secret that is a URL: a variable after `=` in its query is escaped, so that it stays one parameter. */
  readonly isUrl?: boolean;
  /** Rewrites the value before it is read, for an old form of it. */
  readonly prepare?: (value: unknown) => unknown;
  /** What errors ask for, in place of the words of the kind: `a topic, such as /a/b`. */
  readonly expected?: string;
  /** A text for `--help` and OpenAPI, which are made at run time. Schemas and the reference take the doc comment. */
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
  readonly least: number;
  readonly most: number;
}

/** A value that has no parts. */
export type LeafForm =
  | ({ readonly kind: 'text'; readonly pattern: RegExp | undefined } & Range)
  | { readonly kind: 'name' | 'boolean' | 'address' }
  | { readonly kind: 'path'; readonly takesPem: boolean; readonly isSecret: boolean }
  | ({ readonly kind: 'count' | 'number' | 'size' } & Range)
  | ({ readonly kind: 'duration'; readonly bare: BareUnit | undefined; readonly hasFractions: boolean } & Range)
  | { readonly kind: 'choice'; readonly words: readonly (string | number | boolean)[] }
  | { readonly kind: 'secret'; readonly least: number; readonly isLate: boolean }
  | { readonly kind: 'data' }
  | { readonly kind: 'code'; readonly holds: (value: unknown) => boolean };

/** What a field consists of. */
export type Form =
  | LeafForm
  | ({ readonly kind: 'list'; readonly item: Field; readonly single: boolean | 'commas' } & Range)
  | { readonly kind: 'map'; readonly item: Field; readonly most?: number }
  | { readonly kind: 'group'; readonly shape: Shape }
  | { readonly kind: 'union'; readonly tag: string; readonly groups: Readonly<Record<string, Group>> }
  | { readonly kind: 'either'; readonly choices: readonly Field[] }
  | { readonly kind: 'lazy'; readonly get: () => Field }
  | { readonly kind: 'converted'; readonly from: Field; convert(value: unknown, reading: Reading): unknown };

/** The presence that these traits declare. */
export type PresenceOf<T> = T extends { readonly required: true }
  ? 'required'
  : T extends { readonly usual: unknown }
    ? 'usual'
    : 'optional';

/** The presence of a field. */
export type PresenceIn<F extends Field> = NonNullable<F['types']>['presence'];

/** `drain` for `drainMs`, and `packetMax` for `packetBytesMax`. `unitNameOf` does the same at run time. */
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
type UnitName<S extends Shape, Name extends keyof S> = Exclude<WithoutUnit<Name, Given<S[Name]>>, keyof S>;

/** A name that ends in its unit takes a number, because the text has a name of its own. */
type GivenAt<S extends Shape, Name extends keyof S> = [UnitName<S, Name>] extends [never] ? Given<S[Name]> : number;
type IsNeeded<S extends Shape, Name extends keyof S> =
  PresenceIn<S[Name]> extends 'required' ? ([UnitName<S, Name>] extends [never] ? true : false) : false;

/**
 * The same as `To` for each name of a field. TypeScript keeps the doc comment of a mapped property only if the new key is assignable to the
 * old one. It decides that once, with `string` in place of `Name`, and then this type gives `From`. So `drain` has the hover text of `drainMs`.
 */
type Renamed<Name, From, To> = Name extends string ? (string extends Name ? From : To) : never;
type Flat<T> = { [Name in keyof T]: T[Name] };

/** What a program may give for these fields. */
export type GivenShape<S extends Shape> = Flat<
  { readonly [Name in keyof S as IsNeeded<S, Name> extends true ? Name : never]: Given<S[Name]> } & {
    readonly [Name in keyof S as IsNeeded<S, Name> extends true ? never : Name]?: GivenAt<S, Name> | undefined;
  } & {
    readonly [Name in keyof S as Renamed<Name, Name, UnitName<S, Name>>]?: Exclude<Given<S[Name]>, number> | undefined;
  }
>;

/** What reading these fields returns. A field without a value and without a default is left out. */
export type ResolvedShape<S extends Shape> = Flat<
  { readonly [Name in keyof S as PresenceIn<S[Name]> extends 'optional' ? never : Name]: Resolved<S[Name]> } & {
    readonly [Name in keyof S as PresenceIn<S[Name]> extends 'optional' ? Name : never]?: Resolved<S[Name]>;
  }
>;

/** Environment variables by name. */
export type Variables = Readonly<Record<string, string | undefined>>;

/** The way to a value: names as they were typed, and positions in lists. */
export type FieldPath = readonly (string | number)[];

/** How a value is read. */
export interface ReadOptions {
  /**
   * Where the value comes from. `code` needs the declared types. `text` (flags, variables, queries) also reads numbers and switches from strings.
   * `file` does that too, and resolves secrets. @defaultValue 'code'
   */
  readonly from?: 'code' | 'text' | 'file';
  /** Whose options these are, such as `createNode`. Errors then say `option port: …`. */
  readonly of?: string;
  /** Errors put this before each path, such as `['registry']`. */
  readonly path?: FieldPath;
  /** The same value with each scalar as it was typed: `'0123'` for 123, and the name of the file for `!file`. */
  readonly typed?: unknown;
  /** Leaves out what was not given, for definitions that are stored and compared. The result then lacks fields that its type has. */
  readonly withoutDefaults?: boolean;
  /** Drops unknown fields without an error, for inputs from nodes of a later version. */
  readonly allowsUnknown?: boolean;
  /** A field with nothing after its colon counts as not given. With `except-data`, a field that takes any value keeps its `null`. @defaultValue it is refused */
  readonly allowsEmpty?: boolean | 'except-data';
  /** Errors do not show a string that is given in place of a switch, a list or a group. It may be a secret in the wrong line. */
  readonly hidesTexts?: boolean;
  /** Refuses a number such as `20.000`, which is twenty thousand in many countries. Stored documents may have one, so this check is off by default. */
  readonly refusesGrouping?: boolean;
  /** Completes a relative path. @defaultValue it stays as it is */
  readonly toPath?: (path: string) => string;
  /** The variables that secrets may name. @defaultValue their names are checked, and a stand-in takes the place of the value */
  readonly variables?: Variables | undefined;
  /** Secrets may name only variables that begin with this. */
  readonly variablePrefix?: string;
  /** Returns the text of the file for `{ file: PATH }` in a `secret()`. @defaultValue that form is refused */
  readonly readFile?: (path: string) => string;
  /** The document was stored before placeholders were resolved, so they stay its text. */
  readonly keepsPlaceholders?: boolean | undefined;
  /** Gets a line for each placeholder that is kept. */
  readonly warn?: ((message: string) => void) | undefined;
}

/** One mistake. The message begins with the name of the field. */
export interface FieldFault {
  readonly path: FieldPath;
  readonly message: string;
  /** `type`: the value is of another kind altogether. `name`: the mistake is in the name of the field. */
  readonly about: 'type' | 'name' | 'value';
}

/** One value that is being read. */
export interface Reading {
  readonly value: unknown;
  readonly typed: unknown;
  readonly path: FieldPath;
  readonly options: ReadOptions;
  readonly faults: FieldFault[];
  /** The value stands under the name without `Ms`. */
  readonly needsUnit?: boolean;
}

/** The form of a field as people write it, before any conversion. */
export function formOf({ form }: Field): Exclude<Form, { readonly kind: 'converted' }> {
  return form.kind === 'converted' ? formOf(form.from) : form;
}

/** The second name of a time or a size, under which it is written with a unit. There is none if another field has that name. */
export function unitNameOf(shape: Shape, name: string, field: Field): string | undefined {
  const { kind } = formOf(field);
  if (kind !== 'duration' && kind !== 'size') return undefined;
  const short = name.replace(kind === 'duration' ? /Ms(?=(?:Max)?$)/ : /Bytes(?=(?:Max)?$)/, '');
  return Object.hasOwn(shape, short) ? undefined : short;
}

/** Whether a secret may stand anywhere in the value of a field. */
export function holdsSecret(field: Field): boolean {
  const form = formOf(field);
  if (form.kind === 'list' || form.kind === 'map') return holdsSecret(form.item);
  if (form.kind === 'group') return Object.values(form.shape).some(holdsSecret);
  if (form.kind === 'union') return Object.values(form.groups).some(holdsSecret);
  if (form.kind === 'either') return form.choices.some(holdsSecret);
  return form.kind === 'secret' || (form.kind === 'path' && form.isSecret);
}

/** Whether a file can give a field. */
export function isData(field: Field): boolean {
  const form = formOf(field);
  if (form.kind === 'list' || form.kind === 'map') return isData(form.item);
  return form.kind === 'either' ? form.choices.some(isData) : form.kind !== 'code';
}
