/**
 * Converts the declaration of a configuration value (a `Field`) to JSON Schema. Editors use the result to complete and
 * check YAML files, and the console uses it in its OpenAPI description. A file may spell a name in several ways:
 * camelCase or snake_case, an alias, or the short name without the unit (`drain: 5s` for `drainMs: 5000`).
 */
import { type Field, type Form, formOf, isAllowedInFile, type LeafForm, type Shape, findShortName } from './field.ts';
import { bothCases } from './similar-names.ts';
import { durationToText, sizeToText } from './units.ts';

/** A JSON Schema of draft 7, which editors support best. */
export type JsonSchema = Readonly<Record<string, unknown>>;

/** Where a schema is in its document, and which kind of input it describes. */
export interface SchemaContext {
  /**
   * True for a file, which may use every spelling of a name, and numbers in place of strings. JSON in a request has one
   * name and one type for each field.
   */
  readonly isFile: boolean;
  /**
   * The JSON pointer of this schema in its document. Alternative spellings use it to refer to the main one.
   * @defaultValue '#'
   */
  readonly pointer?: string;
  /** The enclosing fields with their pointers, so that a recursive field becomes a `$ref`. */
  readonly outer?: ReadonlyMap<Form, string>;
}

/**
 * Returns the JSON Schema of a field, with its descriptions and defaults. Fields that can only be set in code are
 * omitted.
 */
export function fieldToSchema(field: Field, { isFile, pointer = '#', outer = new Map() }: SchemaContext): JsonSchema {
  const form = formOf(field);
  const description = descriptionOf(field);
  const defaultValue = defaultOf(field, isFile);
  const enclosingPointer = outer.get(form);
  const context = { isFile, pointer, outer: new Map([...outer, [form, pointer]]) };
  return {
    ...(description === '' ? {} : { description }),
    ...(enclosingPointer === undefined ? formToSchema(form, context) : { $ref: enclosingPointer }),
    ...(defaultValue === undefined ? {} : { default: defaultValue }),
    ...(field.traits.isOld === true ? { deprecated: true } : {}),
  };
}

/** Returns the description of a field, in one line. */
export function descriptionOf({ traits: { doc, about } }: Field): string {
  return (doc ?? about ?? '').replace(/\s*@defaultValue\s+/, ' Default: ');
}

/** Returns the default of a field. With `hasUnits`, a duration or size is formatted with its unit. */
export function defaultOf(field: Field, hasUnits: boolean): unknown {
  const { defaultValue } = field.traits;
  const form = formOf(field);
  if (form.kind === 'group') return undefined;
  if (!hasUnits || typeof defaultValue !== 'number') return defaultValue;
  // A numeric default is in milliseconds, unless the field declares seconds as its unit.
  if (form.kind === 'duration') return durationToText(form.bare === 's' ? defaultValue * 1000 : defaultValue);
  return form.kind === 'size' && defaultValue % 1024 === 0 ? sizeToText(defaultValue) : defaultValue;
}

type ResolvedContext = Required<SchemaContext>;

function formToSchema(form: ReturnType<typeof formOf>, context: ResolvedContext): JsonSchema {
  const childContext = (steps: string): ResolvedContext => ({ ...context, pointer: `${context.pointer}/${steps}` });
  if (form.kind === 'lazy') return fieldToSchema(form.get(), context);
  if (form.kind === 'group') return groupToSchema(form.shape, context);
  if (form.kind === 'map') {
    const limit = form.max === undefined ? {} : { maxProperties: form.max };
    return {
      type: 'object',
      additionalProperties: fieldToSchema(form.item, childContext('additionalProperties')),
      ...limit,
    };
  }
  if (form.kind === 'either') {
    return {
      anyOf: form.choices
        .filter(isAllowedInFile)
        .map((choice, index) => fieldToSchema(choice, childContext(`anyOf/${index}`))),
    };
  }
  if (form.kind === 'union') {
    const allOf = Object.entries(form.groups).map(([word, { shape }], index) =>
      selectedBy(form.tag, word, groupToSchema(shape, childContext(`allOf/${index}/else`), { [form.tag]: {} })),
    );
    return {
      type: 'object',
      required: [form.tag],
      properties: { [form.tag]: { enum: Object.keys(form.groups) } },
      allOf,
    };
  }
  if (form.kind !== 'list') return leafToSchema(form, context.isFile);
  // Some lists also accept one item by itself, without brackets.
  if (form.single === false) return { type: 'array', items: fieldToSchema(form.item, childContext('items')) };
  const itemSchema = fieldToSchema(form.item, childContext('anyOf/0'));
  return { anyOf: [itemSchema, { type: 'array', items: { $ref: `${context.pointer}/anyOf/0` } }] };
}

/** Applies `schema` only to objects whose field `tag` is `word`. */
export function selectedBy(tag: string, word: string, schema: JsonSchema): JsonSchema {
  // The condition is negated to use `else`, because an object with `then` would be taken for a promise.
  return { if: { not: { type: 'object', required: [tag], properties: { [tag]: { const: word } } } }, else: schema };
}

function groupToSchema(shape: Shape, context: ResolvedContext, extraProperties: JsonSchema = {}): JsonSchema {
  const properties: Record<string, unknown> = { ...extraProperties };
  // Alternative spellings go into `patternProperties`, which editors accept but do not suggest.
  const patternProperties: Record<string, unknown> = {};
  const requiredSpellings: (readonly string[])[] = [];
  for (const [name, field] of Object.entries(shape).filter(([, part]) => isAllowedInFile(part))) {
    const mainName = context.isFile ? (findShortName(shape, name, field) ?? name) : name;
    const spellings = context.isFile ? [mainName, name, ...(field.traits.aliases ?? [])].flatMap(bothCases) : [name];
    const pointer = `${context.pointer}/properties/${mainName}`;
    const fieldUnderMainName = mainName === name ? field : underShortName(field);
    properties[mainName] = fieldToSchema(fieldUnderMainName, { ...context, pointer });
    for (const other of spellings.filter((spelling) => spelling !== mainName)) {
      // The name with the unit (`drainMs`) accepts a plain number, so it cannot refer to the schema of the short name.
      const takesNumber = fieldUnderMainName !== field && !bothCases(mainName).includes(other);
      patternProperties[`^${other}$`] = takesNumber ? formToSchema(formOf(field), context) : { $ref: pointer };
    }
    if (field.traits.required === true) requiredSpellings.push([...new Set(spellings)]);
  }
  const required = requiredSpellings.filter((names) => names.length === 1).flat();
  // A required field with several spellings must be present under any one of them.
  const allOf = requiredSpellings.filter((names) => names.length > 1).map((names) => ({ anyOf: names.map(requiring) }));
  return {
    type: 'object',
    properties,
    ...(Object.keys(patternProperties).length === 0 ? {} : { patternProperties }),
    ...(required.length === 0 ? {} : { required }),
    ...(allOf.length === 0 ? {} : { allOf }),
    additionalProperties: false,
  };
}

/**
 * Returns the field as it applies under its short name. A bare number is rejected there, because only the name with
 * `Ms` gives it a unit.
 */
function underShortName(field: Field): Field {
  const form = formOf(field);
  return form.kind === 'duration' && form.bare === undefined ? { ...field, form: { ...form, bare: 'refused' } } : field;
}

function requiring(name: string): JsonSchema {
  // A strict validator wants a definition of each name that is required.
  return { properties: { [name]: {} }, required: [name] };
}

const numberPattern = String.raw`^\d+(\.\d+)?`;
/** A secret may be given as `{ env: NAME }` or `{ file: PATH }`. */
const secretReferenceSchemas = ['env', 'file'].map((source) => ({
  type: 'object',
  properties: { [source]: { anyOf: [{ type: 'string' }, { type: 'number' }] } },
  required: [source],
  additionalProperties: false,
}));

/** Omits a huge bound, which only means "no limit". */
function bounds(limits: Readonly<Record<string, number>>): JsonSchema {
  return Object.fromEntries(Object.entries(limits).filter(([, limit]) => Math.abs(limit) < Number.MAX_SAFE_INTEGER));
}

/** Returns the type and the constraints of a value that is written as the type of its field. */
function plainSchemaOf(form: LeafForm): JsonSchema {
  if (form.kind === 'text') {
    const pattern = form.pattern === undefined ? {} : { pattern: form.pattern.source };
    return { type: 'string', ...bounds({ minLength: form.min, maxLength: form.max }), ...pattern };
  }
  if (form.kind === 'secret') return { type: 'string', minLength: form.min };
  if ('max' in form) {
    const hasFractions = form.kind === 'number' || (form.kind === 'duration' && form.hasFractions);
    return { type: hasFractions ? 'number' : 'integer', ...bounds({ minimum: form.min, maximum: form.max }) };
  }
  return schemaByKind[form.kind];
}

const schemaByKind = {
  name: { type: 'string', minLength: 1 },
  path: { type: 'string', minLength: 1 },
  address: { type: 'string' },
  boolean: { type: 'boolean' },
  time: { anyOf: [{ type: 'string' }, { type: 'number' }] },
  choice: {},
  data: {},
  code: {},
};

function leafToSchema(form: LeafForm, isFile: boolean): JsonSchema {
  if (form.kind === 'choice') return { enum: form.words };
  const schema = plainSchemaOf(form);
  if (form.kind === 'duration' && form.bare === 'refused' && isFile) {
    const withUnit = { type: 'string', pattern: `${numberPattern} ?[A-Za-z]+$` };
    return form.min > 0 ? withUnit : { anyOf: [withUnit, { enum: listUnitlessDurations(form.min) }] };
  }
  if (form.kind === 'duration') {
    const bare = form.bare === 's' ? { type: 'number', minimum: 0 } : schema;
    return { anyOf: [{ type: 'string', pattern: `${numberPattern} ?[A-Za-z]*$` }, bare] };
  }
  if (form.kind === 'size') {
    return { anyOf: [{ type: 'string', pattern: `${numberPattern} ?([KMGTkmgt]i?)?[Bb]?$` }, schema] };
  }
  if (!isFile) return schema;
  // No minimum length here: a placeholder such as `${KEY}` may be shorter than the secret must be.
  if (form.kind === 'secret' || (form.kind === 'path' && form.isSecret)) {
    return { anyOf: [{ type: 'string' }, { type: 'number' }, ...secretReferenceSchemas] };
  }
  const isText = form.kind === 'text' || form.kind === 'name';
  // YAML reads an unquoted `123` or `true` as a number or boolean. A file may use those in place of a string.
  return isText ? { anyOf: [schema, { type: 'number' }, { type: 'boolean' }] } : schema;
}

/** Returns the durations that need no unit: 0, and -1 (no limit) if the field allows it. */
function listUnitlessDurations(min: number): readonly (number | string)[] {
  return min < 0 ? [0, '0', -1] : [0, '0'];
}
