import { readField } from '../base/errors.js';
import { healthOf } from './node-health.js';
import { DataKeys } from './data-keys.js';
import type { HostNode } from './host-node.js';
import { perNode } from './host-of.js';

/** The keys with which a node encrypts the secrets that it stores. */
export const dataKeysOf: (node: Pick<HostNode, 'parts'>) => DataKeys = perNode('data keys', (host) => {
  const { secrets, cipher, logger } = host.environment;
  const configuredKeys = readField(host.options, 'dataKeys');
  const keys = Array.isArray(configuredKeys) ? configuredKeys.filter((key) => key instanceof Uint8Array) : [];
  return new DataKeys({ nodeName: host.name, secrets, cipher, logger, health: healthOf(host) }, keys);
});
