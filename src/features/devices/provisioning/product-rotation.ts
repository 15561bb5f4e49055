import { ClusterError } from '../../../base/errors.ts';
import { findTenant } from '../../../base/tenant-names.ts';
import { timeToText } from '../../../base/date-text.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import type { ResourceInfo } from '../../../state/resources/api.ts';
import { replaceSecrets } from '../../../state/resources/api/replace-secrets.ts';
import { resources } from '../../../state/resources/feature.ts';
import { productsOf } from '../api/node-products.ts';
import type { RotatedSecret } from '../api/rotations.ts';

const manualAdvice = 'change secret, oldSecret and oldSecretUntil in its file, and apply that';

/**
 * Rotates the provisioning secret of a product, which new devices present to get secrets of their own. It rewrites the
 * product's document (its resource) in the registry with the new secret, and keeps the current one as `oldSecret` until
 * `oldUntilMs`. Rejects with `not-found`, `conflict`, or the errors of `apply`.
 */
export async function writeProductSecret(node: HostNode, name: string, rotated: RotatedSecret): Promise<void> {
  const id = `product/${name}`;
  const resource = await readRunning(node, id);
  const [current, old] = productsOf(node).find(name)?.provisioning?.secrets ?? [];
  if (current === undefined) throw new ClusterError('not-found', `${id} has no provisioning`);
  const nowMs = node.parts.clock.wallMs();
  const hasOverlap = rotated.oldUntilMs > nowMs;
  if (hasOverlap && old !== undefined && old.untilMs > nowMs) {
    throw new ClusterError('conflict', `an old secret of ${id} still counts: wait, or ${manualAdvice}`);
  }
  const text = replaceSecrets(resource.text, 'provisioning', {
    secret: rotated.secret,
    oldSecret: hasOverlap ? current.text : undefined,
    oldSecretUntil: hasOverlap ? timeToText(rotated.oldUntilMs) : undefined,
  });
  if (text === undefined) throw new ClusterError('conflict', `${id} names a variable or a file: ${manualAdvice}`);
  // Make the commit conditional on the revision, because the document text does not show that someone has changed the
  // secret.
  const expectedRevisions = { [id]: resource.revision };
  await hostOf(node)
    .api(resources)
    .apply([{ file: 'product rotate', text, tenant: findTenant(name), before: expectedRevisions }]);
}

/**
 * Reads the resource, and waits until this node runs that revision. The current secret is available only from the
 * running product, and must belong to the returned document.
 */
async function readRunning(node: HostNode, id: string): Promise<ResourceInfo> {
  const api = hostOf(node).api(resources);
  const find = async (): Promise<ResourceInfo | undefined> => (await api.get(id)).find((one) => one.id === id);
  const resource = await find();
  if (resource === undefined) throw new ClusterError('not-found', `there is no resource ${id}`);
  const nodeReport = (await api.wait(resource.revision, 5000)).find((report) => report.node === node.name);
  // A node's report lists only the resources that are not running properly.
  if (
    nodeReport === undefined ||
    nodeReport.revision < resource.revision ||
    nodeReport.resources.some((one) => one.id === id)
  ) {
    throw new ClusterError('unavailable', `${id} does not run on node ${node.name}: see scalebus status`);
  }
  if ((await find())?.revision === resource.revision) return resource;
  throw new ClusterError('conflict', `${id} has just been changed: try again`);
}
