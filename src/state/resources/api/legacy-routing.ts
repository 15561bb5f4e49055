/**
 * During a rolling upgrade, selects the nodes that may handle a request about resources (the YAML documents that the
 * cluster runs), because older nodes would misread it. Releases up to 0.2.0 have no grace periods. Releases up to
 * commit 23bcc59 know neither `${NAME}` variables in secrets nor the `before` check.
 */
import type { ServiceInstance } from '../../../cluster/rpc/api.js';
import { ClusterError } from '../../../base/errors.js';
import { byMethod, byTag, findCapable, findMissingCapability } from '../../../host/capabilities.js';
import type { ResourceSource } from '../api.js';

/** Tag of a service instance that resolves variables in secrets. */
export const variablesTag = 'reads-variables';

/**
 * Tag of a service instance that checks the `before` of a source, which says what its author last saw, and so prevents
 * lost updates.
 */
export const beforeTag = 'compares-before';

/** Tag of a service instance that supports grace periods and `CommitOptions`. */
export const gracesTag = 'keeps-graces';

/** Lists the instances of the resource service. */
export type Instances = () => Promise<readonly ServiceInstance[]>;

/**
 * Returns the nodes of these instances. Throws `incompatible` unless all support grace periods, in which data that a
 * commit discards stays on disk for a rollback.
 */
export function requireGracePeriodSupport(instances: readonly ServiceInstance[]): readonly string[] {
  if (instances.length > 0 && findMissingCapability(instances, byTag(gracesTag)).length === 0) {
    return instances.map(({ node }) => node);
  }
  throw new ClusterError('incompatible', 'a dry run or a purge needs this release on all nodes: upgrade them first', {
    ran: false,
  });
}

/** Returns the nodes that have the `test` method. Throws `incompatible` if there are none. */
export async function findAbleToTest(_sources: unknown, instances: Instances): Promise<readonly string[]> {
  return requireNodes(findCapable(await instances(), byMethod('test')), 'test a connection');
}

/**
 * Returns the nodes that can apply these sources, or `undefined` if any node can. An older node would ignore `before`.
 * A node that checks it also resolves variables.
 */
export async function findAbleToCompare(
  sources: readonly ResourceSource[],
  instances: Instances,
): Promise<readonly string[] | undefined> {
  if (sources.every(({ before }) => before === undefined)) return findAbleToRead(sources, instances);
  const all = await instances();
  if (findMissingCapability(all, byTag(beforeTag)).length === 0) return undefined;
  return requireNodes(findCapable(all, byTag(beforeTag)), 'check that a resource is unchanged');
}

/**
 * Returns the nodes that can read these sources, or `undefined` if any node can. An older node would store a
 * placeholder as the literal secret, and send it to the server.
 */
export async function findAbleToRead(
  sources: readonly ResourceSource[],
  instances: Instances,
): Promise<readonly string[] | undefined> {
  // A cheap test for whether the YAML can refer to a variable at all.
  if (!sources.some((source) => /\$\{|BROKER_/.test(source.text))) return undefined;
  const all = await instances();
  const capable = findCapable(all, byTag(variablesTag));
  if (capable.length === all.length) return undefined;
  const secret = await (await import('./legacy-secrets.js')).findVariableSecret(sources);
  if (secret === undefined) return undefined;
  if (capable.length > 0) return capable;
  const advice = 'upgrade the nodes first, or give the secret by !file';
  throw new ClusterError('incompatible', `${secret} has a placeholder, and no node reads variables yet; ${advice}`);
}

function requireNodes(capable: readonly string[], action: string): readonly string[] {
  if (capable.length > 0) return capable;
  throw new ClusterError('incompatible', `no node can ${action} yet: upgrade the nodes first`, { ran: false });
}
