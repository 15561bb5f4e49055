/**
 * The schemas from which the web console generates its forms for resources, which are configuration documents such as
 * rules and bridges. A group is an object with known fields, a map is an object whose keys the user chooses, and a
 * choice of `anyOf` is one of the shapes that a value may have.
 */

/**
 * The subset of JSON Schema that forms use. The keywords after `anyOf` are our own extensions, and affect only the
 * presentation.
 */
export type FormSchema = {
  readonly type?: 'string' | 'number' | 'integer' | 'boolean' | 'object' | 'array';
  readonly title?: string;
  readonly description?: string;
  readonly default?: unknown;
  readonly examples?: readonly string[];
  readonly deprecated?: boolean;
  readonly enum?: readonly (string | number | boolean)[];
  /** The format of a string. `address` is a secret that must stay readable while the user types it. */
  readonly format?: 'duration' | 'size' | 'secret' | 'address' | 'pem' | 'expression';
  readonly minimum?: number;
  readonly maximum?: number;
  readonly properties?: Readonly<Record<string, FormSchema>>;
  readonly required?: readonly string[];
  readonly additionalProperties?: FormSchema | boolean;
  readonly items?: FormSchema;
  readonly $ref?: string;
  readonly anyOf?: readonly FormSchema[];
  /**
   * The fields that are shown first, in this order. The others are collapsed, unless they are required or have a value.
   */
  readonly main?: readonly string[];
  /** The field that is set when a scalar is written as shorthand for this group. */
  readonly short?: string;
  /** The discriminator field that distinguishes this group from the other choices. Its `enum` has one value. */
  readonly tag?: string;
  /** Alternative names of this field. */
  readonly aliases?: readonly string[];
  /** Offers the field only while another field of its group has one of these values. */
  readonly onlyIf?: readonly [field: string, words: readonly string[]];
  /** If true, a single item is accepted as a list of one. */
  readonly isSingle?: boolean;
  /** If true, this choice of `anyOf` is offered only if the value already uses it. */
  readonly isRare?: boolean;
  /** The noun for one item of a list or map. */
  readonly noun?: string;
  /** The value of a new item. */
  readonly initial?: unknown;
  /** Display names of the values in `enum`. */
  readonly titles?: Readonly<Record<string, string>>;
  /** Suggestions that are offered while the user types. */
  readonly offers?: readonly string[];
  /** For a bridge, its schema for each type of server. */
  readonly variants?: readonly Variant[];
};

/** The schema of a bridge that has this `type`, or whose server URL has one of these schemes. */
export type Variant = { readonly type: string; readonly schemes: readonly string[]; readonly schema: FormSchema };

/**
 * The schemas of all resource kinds. `parts` has the schema of each kind under its name, and the shared definitions to
 * which a `$ref` refers.
 */
export interface DeclaredKinds {
  readonly kinds: readonly string[];
  /** The kinds that a tenant can have. */
  readonly tenantKinds: readonly string[];
  readonly parts: Readonly<Record<string, FormSchema>>;
}

/**
 * The kind of input that edits a value. `either` lets the user select one of the shapes in `anyOf`, and `choice` one of
 * the values of an enum or a boolean.
 */
export type InputKind = 'either' | 'choice' | 'group' | 'map' | 'list' | 'number' | 'text';

/** Returns the kind of input for a schema, or `undefined` if the schema does not constrain its value. */
export function findInputKind(schema: FormSchema): InputKind | undefined {
  if (schema.anyOf !== undefined) return 'either';
  if (schema.enum !== undefined || schema.type === 'boolean') return 'choice';
  if (schema.properties !== undefined) return 'group';
  if (typeof schema.additionalProperties === 'object') return 'map';
  if (schema.items !== undefined) return 'list';
  if (schema.type === 'number' || schema.type === 'integer') return 'number';
  return schema.type === 'string' ? 'text' : undefined;
}

/** True if a value of this schema is a group, map or list. */
export function isContainer(schema: FormSchema): boolean {
  return ['group', 'map', 'list'].includes(findInputKind(schema) ?? '');
}

/** The schema of the items of a list or map. */
export function itemSchemaOf({ items, additionalProperties }: FormSchema): FormSchema {
  return items ?? (typeof additionalProperties === 'object' ? additionalProperties : {});
}

/**
 * Replaces each `$ref` with the definition that it names, so that the schema of any field is self-contained. The result
 * has cycles.
 */
export function resolveRefs(unlinkedParts: DeclaredKinds['parts']): DeclaredKinds['parts'] {
  const parts = structuredClone(unlinkedParts);
  const link = (schema: FormSchema): void => {
    const part = parts[schema.$ref ?? ''];
    if (part === undefined) return;
    link(part);
    Object.assign(schema, { ...part, ...schema, $ref: undefined });
  };
  for (const schema of Object.values(parts).flatMap(listWithNested)) link(schema);
  return parts;
}

function listWithNested(schema: FormSchema): readonly FormSchema[] {
  const { properties = {}, anyOf = [], variants = [] } = schema;
  const children = [...Object.values(properties), ...anyOf, ...variants.map((variant) => variant.schema)];
  if (['map', 'list'].includes(findInputKind(schema) ?? '')) children.push(itemSchemaOf(schema));
  return [schema, ...children.flatMap(listWithNested)];
}

const acronyms = /\b(?:tls|url|id|mqtt|qos|acl|sasl|rtu|crl|ca|http|ttl|jwks|sha256|p2p)\b/g;

/** Converts a field name to its label: `onlineFor` becomes `Online for`. */
export function nameToLabel(name: string): string {
  const words = name.replaceAll(/(?<=[a-z\d])[A-Z]/g, ' $&').toLowerCase();
  return words.replaceAll(acronyms, (word) => word.toUpperCase()).replace(/^./, (first) => first.toUpperCase());
}
