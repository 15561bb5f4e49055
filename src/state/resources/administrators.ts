import type { FixedAccess } from '../../cluster/access/api.ts';
import { accountFields } from '../../cluster/access/options.ts';
import type { Resolved } from '../../config/field.ts';
import { fields } from '../../config/kinds.ts';
import { readDocument } from '../../config/read.ts';
import { withYaml } from '../../config/yaml.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { toClusterName } from '../../base/tenant-names.ts';
import { finishWithPauses } from '../../base/time/slices.ts';
import { accountToId } from './account-hashes.ts';
import { openInSlices } from './api/open-document.ts';
import { kindOf, type ResourceSet, sourceOf, type StoredResource, tenantOf } from './stored-resource.ts';

const { manage, roles, prefix } = accountFields.shape;
const permissionFields = fields({ manage, roles, prefix });
type Permissions = Resolved<typeof permissionFields>;

/**
 * Prevents a change of the resources (the YAML documents stored in the cluster) from locking out all administrators:
 * the accounts that can use a console and manage resources, and so can grant every other permission. An account with a
 * `prefix` is the login of an edge, a remote site that syncs with this cluster, and does not count. `ResourceEditor`
 * calls this before each commit that its author has not confirmed with `--yes`.
 */
export class Administrators {
  readonly #clock: Clock;
  readonly #pause: () => Promise<void>;
  readonly #hasConfiguredAdministrator: boolean;
  readonly #permissions = new WeakMap<StoredResource, Permissions>();

  /** `fixed` holds the accounts from the node's options. */
  constructor(clock: Clock, pause: () => Promise<void>, fixed: FixedAccess) {
    this.#clock = clock;
    this.#pause = pause;
    this.#hasConfiguredAdministrator = [...fixed.accounts].some(
      (name) => fixed.prefixOf?.(name) === undefined && managesResources(fixed.rightsOf(name)),
    );
  }

  /**
   * Rejects with `conflict` if a change revokes its author's administrator permission, and leaves the author's tenant,
   * or the operator, without an administrator.
   */
  async requireAdministrator(author: string, before: ResourceSet, after: ResourceSet): Promise<void> {
    const authorId = accountToId(author);
    const tenant = tenantOf(authorId);
    if (tenant === undefined && this.#hasConfiguredAdministrator) return;
    if (!(await this.#isAdministrator(authorId, before)) || (await this.#isAdministrator(authorId, after))) return;
    for (const id of after.keys()) {
      if (kindOf(id) === 'account' && tenantOf(id) === tenant && (await this.#isAdministrator(id, after))) return;
    }
    throw new ClusterError(
      'conflict',
      'nothing was changed: no account could manage the resources afterwards. Give that permission to another account first, or confirm the change with --yes, over HTTP with yes: true',
    );
  }

  async #isAdministrator(id: string, resources: ResourceSet): Promise<boolean> {
    const account = await this.#read(resources.get(id));
    if (account.prefix !== undefined) return false;
    if (managesResources(account)) return true;
    for (const role of account.roles ?? []) {
      if (managesResources(await this.#read(resources.get(`role/${toClusterName(tenantOf(id), role)}`)))) return true;
    }
    return false;
  }

  async #read(resource: StoredResource | undefined): Promise<Permissions> {
    if (resource === undefined) return {};
    const read = async (): Promise<Permissions> => {
      await this.#pause();
      const document = await finishWithPauses(openInSlices(resource), this.#pause);
      return readDocument(permissionFields, document, { allowsUnknown: true });
    };
    const permissions = this.#permissions.get(resource) ?? (await withYaml(this.#clock, sourceOf(resource), read));
    this.#permissions.set(resource, permissions);
    return permissions;
  }
}

function managesResources({ manage: areas = [] }: Permissions): boolean {
  return areas.includes('*') || areas.includes('resources');
}
