/** The device directory normally starts on first use. These functions start it on a node with a data directory. */
import type { SecretHolder } from '../../../host/data-keys.ts';
import type { FeatureHost } from '../../../host/feature.ts';
import { dataKeysOf } from '../../../host/node-data-keys.ts';
import { hasStoredRole } from '../../../state/placement/api/stored-roles.ts';
import type { Devices } from '../api.ts';

/**
 * The name under which device records are stored and replicated. (The placement layer calls such a data set a role.)
 */
export const roleName = 'devices';

/** The service of each node that runs the directory. */
export const holderServiceName = 'scalebus.device-holder';

/**
 * Starts the directory if this node has stored records, and otherwise as soon as another node runs it. The records and
 * the latest values then have the disks of the whole cluster, whichever nodes the devices connect to.
 */
export function storeRecordsOfOthers(host: FeatureHost, start: () => Promise<unknown>): void {
  const { storage, clusterParts, environment, stopRequested } = host;
  if (storage === undefined) return;
  const join = (): void => {
    if (host.stopping.aborted) return;
    start().catch((error: unknown) => {
      const level = stopRequested.cancelled ? 'debug' : 'error';
      environment.logger[level]('this node cannot store the records of devices', { error });
    });
  };
  if (hasStoredRole(storage.state, roleName) || clusterParts.rpc.instances(holderServiceName).length > 0) {
    join();
    return;
  }
  const unlisten = clusterParts.rpc.listen(({ instance }) => {
    if (instance.service.name !== holderServiceName) return;
    unlisten();
    join();
  });
}

/**
 * Starts the directory on a node that has stored records and a new data key, the key that encrypts stored secrets. Only
 * a running directory re-encrypts the secrets of devices. Until it has started, the node would see no secrets under the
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
