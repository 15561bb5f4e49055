/** The types of files that users write, with their field declarations. */
import type { Field, Group } from '../config/field.ts';
import { fieldToSchema, type JsonSchema, selectedBy } from '../config/json-schema.ts';
import { choice, either, fields, list, map, name, text } from '../config/kinds.ts';
import type { DocumentKind } from '../host/resource-kind.ts';
import { features } from '../node/features.ts';
import { productFields } from '../features/devices/products/product-fields.ts';
import { profileFields } from '../features/devices/profiles/profile-fields.ts';
import { ruleFields } from '../features/rules/options.ts';
import { configFileFields } from './config-fields.ts';
import { documentKindsOf } from '../host/feature.ts';
import { tenantName } from '../base/tenant-names.ts';

/** The file types other than resources. */
export const plainFiles = {
  config: configFileFields,
  rule: ruleFields,
  product: fields({
    /** With this field the file can also be applied as a resource. */
    kind: choice(['product']),
    ...productFields.shape,
  }),
  profile: profileFields,
};

export type FileType = 'resources' | keyof typeof plainFiles;

/** Loads the resource kinds of all features. */
export function loadDocumentKinds(): Promise<ReadonlyMap<string, DocumentKind>> {
  return documentKindsOf(features);
}

/**
 * Creates the JSON Schema of each file type. The doc comments of the fields are available only when the build runs
 * this.
 */
export async function createSchemas(): Promise<Readonly<Record<string, JsonSchema>>> {
  const plain = Object.entries(plainFiles).map(
    ([type, field]) => [type, fieldToSchema(field, { isFile: true })] as const,
  );
  const all = [...plain, ['resources', resourcesToSchema(await loadDocumentKinds())] as const];
  const $schema = 'http://json-schema.org/draft-07/schema#';
  return Object.fromEntries(
    all.map(([type, schema]) => [type, { $schema, title: `scalebus ${type} file`, ...schema }]),
  );
}

/** The fields that documents of all kinds have. */
export function commonFieldsOf(kinds: ReadonlyMap<string, DocumentKind>): Group {
  return fields({
    /** What the document describes. */
    kind: choice([...kinds.keys()], { required: true }),
    /** The name of the resource: up to 100 letters, digits, `.`, `_`, `@` or `-`. */
    name: name({ required: true }),
    /** The nodes that run it: names, such as `[a, b]`, or tags, such as `{ zone: north }`. @defaultValue all nodes */
    nodes: either([list(text(), { single: true }), map(text())]),
    /** Resources that must start first, such as `[stream/readings]`. */
    needs: list(text(), { single: true }),
    /** The tenant that an account, role, product, stream, history, rule or rollout belongs to. */
    tenant: text(tenantName),
  });
}

/** Creates one schema for all resources, in which the value of `kind` selects the schema of the other fields. */
function resourcesToSchema(kinds: ReadonlyMap<string, DocumentKind>): JsonSchema {
  const common = commonFieldsOf(kinds);
  const commonFieldRefs = Object.fromEntries(
    Object.keys(common.shape).map((key) => [key, { $ref: `#/properties/${key}` }]),
  );
  const allOf = [...kinds].map(([kind, { fields: kindFields }], index) =>
    selectedBy('kind', kind, withProperties(kindFields, `#/allOf/${index}/else`, commonFieldRefs)),
  );
  return { ...fieldToSchema(common, { isFile: true }), additionalProperties: true, allOf };
}

function withProperties(field: Field, pointer: string, extraProperties: JsonSchema): JsonSchema {
  const schema = fieldToSchema(field, { isFile: true, pointer });
  return { ...schema, properties: Object.assign({}, schema['properties'], extraProperties) };
}
