/**
 * The device directory normally starts on first use. These functions start it on a node that has device records on disk
 * and does not use them itself, in the two cases in which something else depends on those records.
 */
import type { SecretHolder } from '../../../host/data-keys.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { isIsolated } from '../../../host/isolated.ts';
import { dataKeysOf } from '../../../host/node-data-keys.ts';
import { hasStoredRole } from '../../../state/placement/api/stored-roles.ts';
import type { Devices } from '../api.ts';

/**
 * The name under which device records are stored and replicated. (The placement layer calls such a data set a role.)
 */
export const roleName = 'devices';

/**
 * Starts the directory on a node that has stored records and the option `isolated`. That option keeps device listeners
 * from starting, so nothing else would start the directory, and the other nodes would wait for these records.
 */
export function serveIsolatedRecords(host: FeatureHost, start: () => Promise<unknown>): void {
  if (!isIsolated(host) || host.storage === undefined || !hasStoredRole(host.storage.state, roleName)) return;
  start().catch((error: unknown) => {
    const level = host.stopRequested.cancelled ? 'debug' : 'error';
    host.environment.logger[level]('this node cannot serve its records of devices', { error });
  });
}

/**
 * Starts the directory on a node that has stored records and a new data key, the key that encrypts stored secrets. Only
 * a running directory re-encrypts the secrets of devices. Without this, the node would see no secrets under the
 * previous key, and would wrongly report that this key can be removed.
 */
export function reencryptIdleRecords(host: FeatureHost, devices: Pick<Devices, 'count'>): void {
  const keys = dataKeysOf(host);
  if (!keys.isConversionPending || host.storage === undefined || !hasStoredRole(host.storage.state, roleName)) return;
  // The node asks each entry of `keys.holders` whether its secrets use the new key, and calls `convert` until they do.
  // This entry says no, and its `convert` starts the directory, which registers the real entry.
  const placeholder: SecretHolder = {
    isConverted: async () => false,
    convert: async () => {
      // Counting starts the directory, and resolves only when every part of the records has an owner node, which
      // re-encrypts it.
      await devices.count();
      keys.holders.delete(placeholder);
      return false;
    },
  };
  keys.holders.add(placeholder);
}
