/**
 * During a rolling upgrade, selects the nodes that may handle a request about resources (the YAML documents that the
 * cluster runs), because older nodes would misread it. A `ResourceSource` is one YAML file of such a request. Each node
 * announces what it supports as tags on its instance of the resource service:
 *
 * - Variables in secrets, as in `password: ${NAME}`. Releases up to commit 23bcc59 do not have them.
 * - The `before` field of a source. It says what the author last saw of each resource, and the commit fails if that has
 *   changed, which prevents lost updates. The same releases do not have it.
 * - Grace periods, in which data that a commit discards stays on disk for a rollback. Dry runs and purges came with
 *   them. Releases up to 0.2.0 have none of the three.
 */
import type { ServiceInstance } from '../../../cluster/rpc/api.ts';
import { ClusterError } from '../../../base/errors.ts';
import { byMethod, byTag, findCapable, findMissingCapability } from '../../../host/capabilities.ts';
import type { ResourceSource } from '../api.ts';

/** Tag of a service instance that resolves variables in secrets. */
export const variablesTag = 'reads-variables';

/** Tag of a service instance that checks the `before` field of a source. */
export const beforeTag = 'compares-before';

/** Tag of a service instance that supports grace periods and `CommitOptions`. */
export const gracePeriodsTag = 'keeps-graces';

/** Lists the instances of the resource service. */
export type ListInstances = () => Promise<readonly ServiceInstance[]>;

/**
 * Guards a dry run or a purge. Returns the nodes of these instances if all of them support it, and otherwise throws
 * `incompatible`.
 */
export function requireGracePeriodSupport(instances: readonly ServiceInstance[]): readonly string[] {
  if (instances.length > 0 && findMissingCapability(instances, byTag(gracePeriodsTag)).length === 0) {
    return instances.map(({ node }) => node);
  }
  throw new ClusterError('incompatible', 'a dry run or a purge needs this release on all nodes: upgrade them first', {
    ran: false,
  });
}

/** Returns the nodes that have the `test` method. Throws `incompatible` if there are none. */
export async function findNodesForTest(_sources: unknown, instances: ListInstances): Promise<readonly string[]> {
  return requireNodes(findCapable(await instances(), byMethod('test')), 'test a connection');
}

/**
 * Returns the nodes that can apply these sources, or `undefined` if any node can. If a source has `before`, only the
 * nodes that check it qualify, because an older node would ignore it. Variables need no separate test then, because
 * every release that checks `before` also resolves them.
 */
export async function findNodesForApply(
  sources: readonly ResourceSource[],
  instances: ListInstances,
): Promise<readonly string[] | undefined> {
  if (sources.every(({ before }) => before === undefined)) return findNodesForVariables(sources, instances);
  const all = await instances();
  if (findMissingCapability(all, byTag(beforeTag)).length === 0) return undefined;
  return requireNodes(findCapable(all, byTag(beforeTag)), 'check that a resource is unchanged');
}

/**
 * Returns the nodes that can read these sources, or `undefined` if any node can. If a secret refers to a variable, only
 * the nodes that resolve variables qualify. An older node would store `${NAME}` as the secret itself, so that a bridge,
 * for example, would send that string as its password.
 */
export async function findNodesForVariables(
  sources: readonly ResourceSource[],
  instances: ListInstances,
): Promise<readonly string[] | undefined> {
  // Avoid parsing YAML that cannot refer to a variable. A reference is written as `${NAME}`, or as `env: BROKER_NAME`.
  if (!sources.some((source) => /\$\{|BROKER_/.test(source.text))) return undefined;
  const all = await instances();
  const capable = findCapable(all, byTag(variablesTag));
  if (capable.length === all.length) return undefined;
  const secret = await (await import('./legacy-secrets.ts')).findVariableSecret(sources);
  if (secret === undefined) return undefined;
  if (capable.length > 0) return capable;
  const advice = 'upgrade the nodes first, or give the secret by !file';
  throw new ClusterError('incompatible', `${secret} has a placeholder, and no node reads variables yet; ${advice}`);
}

function requireNodes(capable: readonly string[], action: string): readonly string[] {
  if (capable.length > 0) return capable;
  throw new ClusterError('incompatible', `no node can ${action} yet: upgrade the nodes first`, { ran: false });
}
