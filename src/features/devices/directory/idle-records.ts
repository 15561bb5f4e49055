/**
 * The device directory normally starts on first use. These functions start it on a node that has device records on disk
 * and does not use them itself, in the two cases in which something else depends on those records.
 */
import type { SecretHolder } from '../../../host/data-keys.js';
import type { FeatureHost } from '../../../host/feature.js';
import { isIsolated } from '../../../host/isolated.js';
import { dataKeysOf } from '../../../host/node-data-keys.js';
import { hasStoredRole } from '../../../state/placement/api/stored-roles.js';
import type { Devices } from '../api.js';

/** Name of the placement role that stores device records. */
export const roleName = 'devices';

/**
 * Starts the directory on an isolated node that has stored records. Such a node runs no listener that would start it,
 * and the other nodes would wait for its records.
 */
export function serveIsolatedRecords(host: FeatureHost, start: () => Promise<unknown>): void {
  if (!isIsolated(host) || host.storage === undefined || !hasStoredRole(host.storage.state, roleName)) return;
  start().catch((error: unknown) => {
    const level = host.stopRequested.cancelled ? 'debug' : 'error';
    host.environment.logger[level]('this node cannot serve its records of devices', { error });
  });
}

/**
 * Starts the directory on a node that has stored records and a new data key. The directory normally starts on first
 * use, and only then re-encrypts its secrets. Without this, the node would report that the previous key can be removed.
 */
export function convertIdleRecords(host: FeatureHost, devices: Pick<Devices, 'count'>): void {
  const keys = dataKeysOf(host);
  if (!keys.isNew || host.storage === undefined || !hasStoredRole(host.storage.state, roleName)) return;
  // A placeholder that reports unconverted secrets until the directory has started and taken over that role.
  const holder: SecretHolder = {
    isConverted: async () => false,
    convert: async () => {
      // Once every slot has responded to the count, each has an owner that re-encrypts it.
      await devices.count();
      keys.holders.delete(holder);
      return false;
    },
  };
  keys.holders.add(holder);
}
