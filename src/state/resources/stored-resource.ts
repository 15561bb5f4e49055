import type { TenantPhase } from '../../cluster/access/tenant.ts';
import type { ResourceFile } from '../../host/resource-kind.ts';
import type { NodeSelection } from './api.ts';
import { findTenant } from '../../base/tenant-names.ts';

/**
 * A resource as it is stored in the registry: a YAML document, such as a rule, that runs on the nodes that `nodes`
 * selects. `needs` has the ids of the resources that must exist and start first. docs/reference/formats.md describes
 * the format.
 */
export interface StoredResource {
  /** `kind/name`. */
  readonly id: string;
  /** The revision of the last change, or 0 before the commit. */
  readonly revision: number;
  readonly nodes: NodeSelection;
  readonly needs: readonly string[];
  /** The YAML, or a placeholder if `sourceWithVariables` is set. Read it with `sourceOf`. */
  readonly source: string;
  /**
   * The YAML of a document that uses variables or belongs to a tenant. In any other document, `${NAME}` is literal.
   */
  readonly sourceWithVariables?: string;
  /** The files that the YAML includes with `!file`. */
  readonly files: Readonly<Record<string, ResourceFile>>;
  /**
   * A hash of the fields and files. Comments, layout, `nodes` and `needs` are excluded, so changing them restarts
   * nothing.
   */
  readonly digest: string;
  /** Set for an account whose owner has chosen its password. */
  readonly chosenPassword?: ChosenPassword;
  /** Set for a tenant that is suspended or being removed. */
  readonly phase?: TenantPhase | undefined;
}

/**
 * A password that the owner of an account has chosen. `hash` is its hash, and `replaces` is the hash of the password
 * that the account's document had before.
 */
export interface ChosenPassword {
  readonly hash: string;
  readonly replaces: string;
}

/** Resources by id, in the order of their creation. */
export type ResourceSet = ReadonlyMap<string, StoredResource>;

/** The properties of a node that a `NodeSelection` matches. */
export interface SelectableNode {
  readonly name: string;
  readonly tags?: Readonly<Record<string, string>>;
}

/** Whether a resource should run on a node. */
export function isSelected({ nodes }: StoredResource, { name, tags = {} }: SelectableNode): boolean {
  if ('names' in nodes) return nodes.names.includes(name);
  return Object.entries(nodes.tags).every(([tag, value]) => tags[tag] === value);
}

/** The part of an id before the slash. */
export function kindOf(id: string): string {
  return id.slice(0, id.indexOf('/'));
}

/** Returns the tenant that a resource belongs to, or `undefined` if it is the operator's. */
export function tenantOf(id: string): string | undefined {
  return findTenant(id.slice(id.indexOf('/') + 1));
}

/** Whether an id matches a filter, which is a kind, its plural, or an id. */
export function matchesFilter(id: string, filter: string | undefined): boolean {
  return filter === undefined || [id, kindOf(id), `${kindOf(id)}s`].includes(filter);
}

/** Whether writing `next` would change nothing. */
export function isSameResource(stored: StoredResource | undefined, next: StoredResource): boolean {
  return stored?.digest === next.digest && stored.phase === next.phase && sourceOf(stored) === sourceOf(next);
}

/** The YAML as it was applied. */
export function sourceOf({ source, sourceWithVariables = source }: StoredResource): string {
  return sourceWithVariables;
}

/**
 * Whether a `${NAME}` in the stored YAML is a variable. Releases without variables stored such a value as the secret
 * itself, and it keeps that meaning until the document is applied again.
 */
export function resolvesVariables({ sourceWithVariables }: StoredResource): boolean {
  return sourceWithVariables !== undefined;
}

/** Whether the fields refer to an environment variable, such as `${RULE_TOKEN}`. A `config` resource has no secrets. */
export function usesVariables(id: string, rawFields: unknown): boolean {
  const forms = /\$\$\{|\$\{(?:ACCOUNT|BRIDGE|BROKER|LISTENER|PRODUCT|RULE)_|"[eE][nN][vV]":"BROKER_/;
  return kindOf(id) !== 'config' && forms.test(JSON.stringify(rawFields));
}

/**
 * Returns the fields that store the YAML of a resource. A placeholder is an alias without an anchor, so that a reader
 * that takes it for the document fails.
 */
export function toSourceFields(
  id: string,
  source: string,
  hasVariables: boolean,
): Pick<StoredResource, 'source' | 'sourceWithVariables'> {
  if (tenantOf(id) === undefined && !hasVariables) return { source };
  const placeholder =
    tenantOf(id) === undefined
      ? 'variables: *upgrade-this-node-to-read-the-variables-of-this-document\n'
      : 'tenant: *upgrade-this-node-to-run-the-resources-of-tenants\n';
  return { source: placeholder, sourceWithVariables: source };
}
