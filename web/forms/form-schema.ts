/** A JSON Schema as forms read it. The keywords after `anyOf` are our own, and only decide about the look. */
export type FormSchema = {
  readonly type?: 'string' | 'number' | 'integer' | 'boolean' | 'object' | 'array';
  readonly title?: string;
  readonly description?: string;
  readonly default?: unknown;
  readonly examples?: readonly string[];
  readonly deprecated?: boolean;
  readonly enum?: readonly (string | number | boolean)[];
  /** `address` is a secret that people must be able to read while they type it. */
  readonly format?: 'duration' | 'size' | 'secret' | 'address' | 'pem' | 'expression';
  readonly minimum?: number;
  readonly maximum?: number;
  readonly properties?: Readonly<Record<string, FormSchema>>;
  readonly required?: readonly string[];
  readonly additionalProperties?: FormSchema | boolean;
  readonly items?: FormSchema;
  readonly $ref?: string;
  readonly anyOf?: readonly FormSchema[];
  /** The fields that are shown first, in this order. The others are folded, unless they are required or have a value. */
  readonly main?: readonly string[];
  /** The field that a plain value in place of this group stands for. */
  readonly short?: string;
  /** The field that tells this group from the other choices. It has one word. */
  readonly tag?: string;
  /** Further names of this field. */
  readonly aliases?: readonly string[];
  /** The field is offered only while another field of its group has one of these words. */
  readonly onlyIf?: readonly [field: string, words: readonly string[]];
  /** One item counts as a list of one. */
  readonly isSingle?: boolean;
  /** This choice of `anyOf` is offered only if the value has it. */
  readonly isRare?: boolean;
  /** What one item of a list or map is called. */
  readonly noun?: string;
  /** The value of a new item. */
  readonly initial?: unknown;
  /** Names for people of the words in `enum`. */
  readonly titles?: Readonly<Record<string, string>>;
  /** Words that are offered while the user types. */
  readonly offers?: readonly string[];
  /** For a bridge: its fields with each type of server. */
  readonly variants?: readonly Variant[];
};

/** The fields of a bridge whose `type`, or the scheme of whose server, is one of these. */
export type Variant = { readonly type: string; readonly schemes: readonly string[]; readonly schema: FormSchema };

/** The schemas of all kinds. A `$ref` is a name in `parts`. */
export interface DeclaredKinds {
  readonly kinds: readonly string[];
  /** The kinds that a tenant can have. */
  readonly tenantKinds: readonly string[];
  readonly parts: Readonly<Record<string, FormSchema>>;
}

/** How a value is entered. */
export type InputKind = 'either' | 'choice' | 'group' | 'map' | 'list' | 'number' | 'text';

/** The input for a schema; `undefined` if it says nothing about its value. */
export function findInputKind(schema: FormSchema): InputKind | undefined {
  if (schema.anyOf !== undefined) return 'either';
  if (schema.enum !== undefined || schema.type === 'boolean') return 'choice';
  if (schema.properties !== undefined) return 'group';
  if (typeof schema.additionalProperties === 'object') return 'map';
  if (schema.items !== undefined) return 'list';
  if (schema.type === 'number' || schema.type === 'integer') return 'number';
  return schema.type === 'string' ? 'text' : undefined;
}

/** Whether a value of this schema consists of other values. */
export function hasParts(schema: FormSchema): boolean {
  return ['group', 'map', 'list'].includes(findInputKind(schema) ?? '');
}

/** The schema of the items of a list or map. */
export function itemOf({ items, additionalProperties }: FormSchema): FormSchema {
  return items ?? (typeof additionalProperties === 'object' ? additionalProperties : {});
}

/** Puts each part in the place of its `$ref`, so that the schema of any field is complete by itself. The result has cycles. */
export function linkParts(given: DeclaredKinds['parts']): DeclaredKinds['parts'] {
  const parts = structuredClone(given);
  const link = (schema: FormSchema): void => {
    const part = parts[schema.$ref ?? ''];
    if (part === undefined) return;
    link(part);
    Object.assign(schema, { ...part, ...schema, $ref: undefined });
  };
  for (const schema of Object.values(parts).flatMap(listWithInner)) link(schema);
  return parts;
}

function listWithInner(schema: FormSchema): readonly FormSchema[] {
  const { properties = {}, anyOf = [], variants = [] } = schema;
  const inner = [...Object.values(properties), ...anyOf, ...variants.map((variant) => variant.schema)];
  if (['map', 'list'].includes(findInputKind(schema) ?? '')) inner.push(itemOf(schema));
  return [schema, ...inner.flatMap(listWithInner)];
}

const fixedWords = /\b(?:tls|url|id|mqtt|qos|acl|sasl|rtu|crl|ca|http|ttl|jwks|sha256|p2p)\b/g;

/** The label of a field: `onlineFor` becomes `Online for`. */
export function nameToLabel(name: string): string {
  const words = name.replaceAll(/(?<=[a-z\d])[A-Z]/g, ' $&').toLowerCase();
  return words.replaceAll(fixedWords, (word) => word.toUpperCase()).replace(/^./, (first) => first.toUpperCase());
}
