import { simplify } from '../../src/config/similar-names.ts';
import { type FormSchema, itemSchemaOf } from './form-schema.ts';

/** The completions that the editor offers at the cursor. */
export interface Completion {
  /** The number of characters before the cursor that an option replaces. */
  readonly typedLength: number;
  /** For each option, `apply` is the text that it inserts, and `info` its description. */
  readonly options: readonly { readonly label: string; readonly apply: string; readonly info: string }[];
}

/**
 * Provides the autocompletion of the console's YAML editor. It lists the field names or values that the schema allows
 * after `textBefore`, the text up to the cursor. It uses the indentation instead of a parser, because a half-typed
 * document is often not valid YAML.
 */
export function completeYaml(schema: FormSchema, textBefore: string): Completion | undefined {
  const lines = textBefore.split('\n');
  // Splits the current line into its indentation with any list dashes, the key if the cursor is in a value, and the
  // partly typed word.
  const [, indent = '', key, typed] = /^([ -]*?(?:- +)?)(?:([\w-]+): +)?(?!-)([\w.*-]*)$/.exec(lines.pop() ?? '') ?? [];
  if (typed === undefined) return undefined;
  const { names: enclosingKeys, siblings } = findContext(lines, indent);
  const schemas = [...enclosingKeys, ...(key === undefined ? [] : [key])].reduce(stepInto, listAlternatives(schema));
  const options = key === undefined ? listFieldNames(schemas, siblings) : [];
  if (key !== undefined || indent.includes('-')) options.push(...listValues(schemas));
  const unique = new Map(options.map((option) => [option.label, option]));
  return { typedLength: typed.length, options: [...unique.values()] };
}

/** Returns the keys of the maps that enclose a line, and the keys above it in its own map. */
function findContext(lines: readonly string[], indent: string): { names: string[]; siblings: Set<string> } {
  const [enclosingKeys, siblings] = [[] as string[], new Set<string>()];
  let depth = indent.length;
  // True while the lines, read upwards, belong to the map of the cursor. A dash begins a list item, and so a new map.
  let isSameMap = !indent.includes('-');
  for (const line of lines.toReversed()) {
    if (line.startsWith('---')) break;
    const [, lineIndent, name] = /^( *(?:- +)*)([^\s#:][^:]*):(?: |$)/.exec(line) ?? [];
    if (lineIndent === undefined || name === undefined || lineIndent.length > depth) continue;
    if (lineIndent.length < depth) {
      enclosingKeys.unshift(name);
      depth = lineIndent.length;
    } else if (isSameMap) siblings.add(simplify(name));
    isSameMap &&= enclosingKeys.length === 0 && !lineIndent.includes('-');
  }
  return { names: enclosingKeys, siblings };
}

/**
 * Flattens lists and `anyOf` into all the schemas that they can contain. `seen` ends the recursion, because schemas can
 * have cycles.
 */
function listAlternatives(schema: FormSchema, seen = new Set<object>()): readonly FormSchema[] {
  const inner = schema.anyOf ?? schema.items;
  if (inner === undefined) return [schema];
  if (seen.has(inner)) return [];
  seen.add(inner);
  return [inner].flat().flatMap((one) => listAlternatives(one, seen));
}

/** Returns the schemas that the value of the field `key` can have. */
function stepInto(schemas: readonly FormSchema[], key: string): readonly FormSchema[] {
  const matchesKey = ([name, { aliases = [] }]: [string, FormSchema]): boolean =>
    [name, ...aliases].map(simplify).includes(simplify(key));
  return schemas.flatMap((schema) =>
    listAlternatives(Object.entries(schema.properties ?? {}).find(matchesKey)?.[1] ?? itemSchemaOf(schema)),
  );
}

function listFieldNames(
  schemas: readonly FormSchema[],
  siblings: ReadonlySet<string>,
): Completion['options'][number][] {
  return schemas
    .flatMap(({ properties = {} }) => Object.entries(properties))
    .filter(([name, { deprecated }]) => deprecated !== true && !siblings.has(simplify(name)))
    .map(([name, { description = '' }]) => ({ label: name, apply: `${name}: `, info: description }));
}

function listValues(schemas: readonly FormSchema[]): Completion['options'] {
  return schemas
    .flatMap((schema) => schema.enum ?? (schema.type === 'boolean' ? [true, false] : (schema.offers ?? [])))
    .map(String)
    // YAML requires quotes around a string that begins with `*` or `%`.
    .map((label) => ({ label, apply: /^[*%]/.test(label) ? `'${label}'` : label, info: '' }));
}
