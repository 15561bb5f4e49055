/**
 * Helpers for the console's forms that edit resources, which are YAML documents that the cluster stores under an id of
 * the form `kind/name`. Most of them deal with tenants, the customers who share a cluster. A tenant sees only its own
 * resources, under plain names. An operator of the cluster sees those of all tenants, with the tenant as a prefix of
 * the name.
 */
import { findTenant, toOwnName } from '../../../src/base/tenant-names.ts';
import type { FormSchema } from '../../forms/form-schema.ts';
import { chooseVariant, fieldOf } from '../../forms/form-values.ts';
import { readYaml, setInYaml } from '../../forms/yaml-edit.ts';

/**
 * Splits a `kind/name` id. If the name has a tenant prefix, as in the ids that an operator sees, the tenant is returned
 * separately.
 */
export function splitId(id: string): { kind: string; name: string; tenant: string | undefined } {
  const [kind = '', name = ''] = id.split('/');
  return { kind, name: toOwnName(name), tenant: findTenant(name) };
}

/** Parses a YAML document. Returns `undefined` if it is invalid. */
export function tryParseYaml(text: string): unknown {
  const read = readYaml(text);
  return 'value' in read ? read.value : undefined;
}

/**
 * Adds the `tenant` field to the document of a tenant's resource. A tenant's own documents omit it, and if an operator
 * applied one unchanged, it would become a cluster-wide resource.
 */
export function withTenant(id: string, text: string): string {
  const [{ tenant }, value] = [splitId(id), tryParseYaml(text)];
  const isMissing = tenant !== undefined && value !== undefined && fieldOf(value, 'tenant') === undefined;
  return isMissing ? setInYaml(text, ['tenant'], tenant) : text;
}

/** Information about the cluster and the user, with which a form's schema is adapted. */
export interface FormContext {
  /** Ids of the resources that fields can refer to. */
  readonly ids: readonly string[];
  readonly isTenant: boolean;
}

/** Returns the names of the resources of a kind that a document can refer to, which are those of its own tenant. */
export function listNames(ids: readonly string[], kind: string, document: unknown): readonly string[] {
  const tenant = kind === 'tenant' ? undefined : fieldOf(document, 'tenant');
  return ids.map(splitId).flatMap((one) => (one.kind === kind && one.tenant === tenant ? [one.name] : []));
}

/**
 * Adapts a schema to the user and the document: it marks the fields that a tenant cannot use as deprecated, and
 * suggests existing tenants, products and roles.
 */
export function tailorSchema(declared: FormSchema, document: unknown, { ids, isTenant }: FormContext): FormSchema {
  const schema = chooseVariant(declared, document);
  const properties = Object.entries(schema.properties ?? {}).flatMap(([name, field]): [string, FormSchema][] => {
    // A tenant cannot use these fields. Marking them as deprecated makes the form hide them, unless the document
    // already has them.
    if (isTenant && (name === 'nodes' || name === 'tenant')) return [[name, { ...field, deprecated: true }]];
    if (name === 'tenant') return [[name, { ...field, offers: listNames(ids, 'tenant', document) }]];
    if (name === 'product') return [[name, { ...field, offers: listNames(ids, 'product', document) }]];
    if (name !== 'roles') return [[name, field]];
    const roles = listNames(ids, 'role', document);
    const description =
      roles.length === 0 ? 'There is no role yet.' : 'It gets the permissions of each of these roles.';
    return [[name, { ...field, description, items: { enum: roles } }]];
  });
  return { ...schema, properties: Object.fromEntries(properties) };
}
