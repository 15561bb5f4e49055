import { findTenant, toOwnName } from '../../../src/base/tenant-names.js';
import type { FormSchema } from '../../forms/form-schema.js';
import { chooseVariant, fieldOf } from '../../forms/form-values.js';
import { readYaml, setInYaml } from '../../forms/yaml-edit.js';

/** The parts of `kind/name`. The operator sees the tenant in the name. */
export function splitId(id: string): { kind: string; name: string; tenant: string | undefined } {
  const [kind = '', name = ''] = id.split('/');
  return { kind, name: toOwnName(name), tenant: findTenant(name) };
}

/** The value of a text; `undefined` if it is no YAML. */
export function findValue(text: string): unknown {
  const read = readYaml(text);
  return 'value' in read ? read.value : undefined;
}

/** A text that a tenant has written does not name it. If the operator applied it so, it would become a resource of the whole cluster. */
export function withTenant(id: string, text: string): string {
  const [{ tenant }, value] = [splitId(id), findValue(text)];
  const isMissing = tenant !== undefined && value !== undefined && fieldOf(value, 'tenant') === undefined;
  return isMissing ? setInYaml(text, ['tenant'], tenant) : text;
}

/** What a form knows of the cluster and of its user. */
export interface FormFacts {
  /** The ids of resources that fields can name. */
  readonly ids: readonly string[];
  readonly isTenant: boolean;
}

/** The names of the resources of a kind that a document can use: those of its own tenant. */
export function listNames(ids: readonly string[], kind: string, value: unknown): readonly string[] {
  const tenant = kind === 'tenant' ? undefined : fieldOf(value, 'tenant');
  return ids.map(splitId).flatMap((one) => (one.kind === kind && one.tenant === tenant ? [one.name] : []));
}

/** The fields that this user gets for this document. */
export function tailorSchema(declared: FormSchema, value: unknown, { ids, isTenant }: FormFacts): FormSchema {
  const schema = chooseVariant(declared, value);
  const properties = Object.entries(schema.properties ?? {}).flatMap(([name, field]): [string, FormSchema][] => {
    if (isTenant && (name === 'nodes' || name === 'tenant')) return [[name, { ...field, deprecated: true }]];
    if (name === 'tenant') return [[name, { ...field, offers: listNames(ids, 'tenant', value) }]];
    if (name === 'product') return [[name, { ...field, offers: listNames(ids, 'product', value) }]];
    if (name !== 'roles') return [[name, field]];
    const roles = listNames(ids, 'role', value);
    const description =
      roles.length === 0 ? 'There is no role yet.' : 'It gets the permissions of each of these roles.';
    return [[name, { ...field, description, items: { enum: roles } }]];
  });
  return { ...schema, properties: Object.fromEntries(properties) };
}
