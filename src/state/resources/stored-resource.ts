import type { TenantPhase } from '../../cluster/access/tenant.js';
import type { ResourceFile } from '../../host/resource-kind.js';
import type { NodeSelection } from './api.js';
import { findTenant } from '../../base/tenant-names.js';

/** A document as the registry keeps it. See docs/reference/formats.md. */
export interface StoredResource {
  /** `kind/name`. */
  readonly id: string;
  /** The revision of its last change; 0 before the commit. */
  readonly revision: number;
  readonly nodes: NodeSelection;
  readonly needs: readonly string[];
  /** The YAML. Read it by `sourceOf`. */
  readonly source: string;
  /** The YAML of a document that names variables or belongs to a tenant. Its `source` is then a text that older nodes refuse. */
  readonly sourceWithVariables?: string;
  readonly files: Readonly<Record<string, ResourceFile>>;
  /** A hash of fields and files. Comments, layout, `nodes` and `needs` do not count, so a change of them restarts nothing. */
  readonly digest: string;
  /** Only for an account whose owner has set its password. */
  readonly chosenPassword?: ChosenPassword;
  /** Only for a tenant that can do nothing. */
  readonly phase?: TenantPhase | undefined;
}

/** Two hashes: of the password that the owner of an account has chosen, and of what its document gave before. */
export interface ChosenPassword {
  readonly hash: string;
  readonly replaces: string;
}

/** Resources by id, in the order of their creation. */
export type ResourceSet = ReadonlyMap<string, StoredResource>;

/** What a selection looks at. */
export interface SelectableNode {
  readonly name: string;
  readonly tags?: Readonly<Record<string, string>>;
}

/** Says whether a resource belongs on a node. */
export function isSelected({ nodes }: StoredResource, { name, tags = {} }: SelectableNode): boolean {
  if ('names' in nodes) return nodes.names.includes(name);
  return Object.entries(nodes.tags).every(([tag, value]) => tags[tag] === value);
}

/** The part of an id before the slash. */
export function kindOf(id: string): string {
  return id.slice(0, id.indexOf('/'));
}

/** The tenant that a resource belongs to. */
export function tenantOf(id: string): string | undefined {
  return findTenant(id.slice(id.indexOf('/') + 1));
}

/** A filter is a kind, its plural, or an id. */
export function matchesFilter(id: string, filter: string | undefined): boolean {
  return filter === undefined || [id, kindOf(id), `${kindOf(id)}s`].includes(filter);
}

/** Says whether writing `next` would change nothing. */
export function isSameResource(known: StoredResource | undefined, next: StoredResource): boolean {
  return known?.digest === next.digest && known.phase === next.phase && sourceOf(known) === sourceOf(next);
}

/** The YAML as it was applied. */
export function sourceOf({ source, sourceWithVariables = source }: StoredResource): string {
  return sourceWithVariables;
}

/** Whether the fields name a variable in a form that older nodes would take as the secret itself. A config has no secrets. */
export function namesVariables(id: string, texts: unknown): boolean {
  const forms = /\$\$\{|\$\{(?:ACCOUNT|BRIDGE|BROKER|LISTENER|PRODUCT|RULE)_|"[eE][nN][vV]":"BROKER_/;
  return kindOf(id) !== 'config' && forms.test(JSON.stringify(texts));
}

/** Older nodes fail at an alias without an anchor, whatever the kind is, and they report its name as the reason. */
export const sourceForOlderNodes = 'variables: *upgrade-this-node-to-read-the-variables-of-this-document\n';

/** The same for a document of a tenant, which an older node would run with all rights. */
export const tenantSourceForOlderNodes = 'tenant: *upgrade-this-node-to-run-the-resources-of-tenants\n';
