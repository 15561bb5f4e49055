/**
 * Maps command line flags and environment variables to the options of a node. A *setting* is an option whose
 * declaration (its `Field`) names a flag, a variable or a short key. A *short key* is a top-level name in the config
 * file for a nested option. For example, one setting is `--tls-cert`, `SCALEBUS_TLS_CERT` and `tlsCert`.
 */
import { ClusterError } from '../base/errors.ts';
import { type Field, type Form, formOf, holdsSecret, type Shape, type Variables } from './field.ts';
import { converted } from './kinds.ts';
import { read, splitList } from './read.ts';
import { toCamelCase } from './similar-names.ts';

/** A field that has a flag, a variable or a short key. */
export interface Setting {
  /** The names of the enclosing groups, followed by the name of the field. */
  readonly path: readonly string[];
  readonly field: Field;
}

/** Flags as the argument parser gives them: `--tls-cert` is `tlsCert`, and a repeated flag is a list. */
export type Flags = Readonly<Record<string, string | boolean | readonly string[] | undefined>>;

/** The flags and environment that a process was started with. */
export interface SettingSources {
  readonly flags: Flags;
  readonly env: Variables;
  /**
   * Makes the path of a certificate or key absolute. A bare file name could be mistaken for a key whose first line is
   * missing.
   */
  readonly toPemPath: (path: string) => string;
}

/** The fields with a flag, a variable or a short key, also those in groups. */
export function findSettings(shape: Shape, parentPath: readonly string[] = []): readonly Setting[] {
  return Object.entries(shape).flatMap(([name, field]) => {
    const path = [...parentPath, name];
    const { flag, variable, key } = field.traits;
    if ((flag ?? variable ?? key) !== undefined) return [{ path, field }];
    return field.form.kind === 'group' ? findSettings(field.form.shape, path) : [];
  });
}

/** Whether the flag of a field can be given several times. */
export function isRepeated(field: Field): boolean {
  return ['list', 'map'].includes(formOf(field).kind);
}

/**
 * Returns the value of a setting, and the flag or variable that it came from. A flag overrides a variable. Throws
 * `invalid-options`.
 */
export function readSetting(
  { field }: Setting,
  { flags, env, toPemPath }: SettingSources,
): { readonly value: unknown; readonly from: string } | undefined {
  const [flag = ''] = field.traits.flag?.split(' ') ?? [];
  const { variable = '' } = field.traits;
  const flagValue = flags[toCamelCase(flag.slice(2))];
  const rawValue = flagValue ?? readVariable(env, variable);
  if (rawValue === undefined) return undefined;
  const from = flagValue === undefined ? variable : flag;
  const form = formOf(field);
  const value = isRepeated(field)
    ? toItems(form, [rawValue].flat().map(String), flagValue === undefined, from)
    : rawValue;
  const paths = form.kind === 'path' && form.takesPem ? { toPath: toPemPath } : {};
  return { from, value: read(field, value, { from: 'text', path: [from], withoutDefaults: true, ...paths }) };
}

/**
 * Splits the values of a flag or variable into list items or map entries. A variable is always split at commas, and a
 * flag only if a comma cannot be part of an item.
 */
function toItems(form: Form, values: readonly string[], isVariable: boolean, from: string): unknown {
  const hasCommas = isVariable || (form.kind === 'list' && formOf(form.item).kind !== 'path');
  const items = hasCommas ? values.flatMap(splitList) : values;
  if (form.kind !== 'map') return items;
  return Object.fromEntries(
    items.map((text, index) => {
      const at = text.indexOf('=');
      if (at > 0) return [text.slice(0, at), text.slice(at + 1)];
      const why = holdsSecret(form.item)
        ? `number ${index + 1} has another form; expected NAME=SECRET`
        : `${JSON.stringify(text)}; expected NAME=VALUE`;
      throw new ClusterError('invalid-options', `${from} ${why}`);
    }),
  );
}

/** The value of a variable. An empty variable counts as not set, because shells and CI systems write it that way. */
export function readVariable(env: Variables, variable: string): string | undefined {
  const value = env[variable];
  return value === '' ? undefined : value;
}

/**
 * Returns the shape of the config file. It adds the short keys, and makes each field optional that a flag or a variable
 * can set.
 */
export function toFileShape(shape: Shape): Shape {
  const declaredFields = makeSettingsOptional(shape);
  const shortKeyFields = findSettings(shape).flatMap((setting): [string, Field][] => {
    const { path, field } = setting;
    const key = findShortKey(setting);
    if (key !== undefined) return [[key, toOptional(field)]];
    // If the short key is the name of the setting's own group, that key accepts either the setting's value or the whole
    // group.
    const [group = '', name = ''] = path;
    const groupField = declaredFields[group];
    if (field.traits.key === undefined || groupField === undefined) return [];
    const choices = [converted(field, (value) => ({ [name]: value })), groupField];
    return [[group, { form: { kind: 'either', choices }, traits: groupField.traits }]];
  });
  return { ...declaredFields, ...Object.fromEntries(shortKeyFields) };
}

/**
 * Returns the short key of a setting. Returns `undefined` if that equals the name of the setting's group, because the
 * one key then accepts either the value or the whole group.
 */
export function findShortKey({ path, field }: Setting): string | undefined {
  const { key } = field.traits;
  return key === path[0] ? undefined : key;
}

function makeSettingsOptional(shape: Shape): Shape {
  const entries = Object.entries(shape).map(([name, field]): [string, Field] => {
    const { form, traits } = field;
    if ((traits.flag ?? traits.variable) !== undefined) return [name, toOptional(field)];
    return [
      name,
      form.kind === 'group' ? { form: { kind: 'group', shape: makeSettingsOptional(form.shape) }, traits } : field,
    ];
  });
  return Object.fromEntries(entries);
}

function toOptional({ form, traits }: Field): Field {
  return { form, traits: { ...traits, required: false } };
}
