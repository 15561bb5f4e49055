import { readField } from '../base/errors.ts';
import { healthOf } from './node-health.ts';
import { DataKeys } from './data-keys.ts';
import type { HostNode } from './host-node.ts';
import { perNode } from './host-of.ts';

/** The keys with which a node encrypts the secrets that it stores. */
export const dataKeysOf: (node: Pick<HostNode, 'parts'>) => DataKeys = perNode('data keys', (host) => {
  const { secrets, cipher, logger } = host.environment;
  const configuredKeys = readField(host.options, 'dataKeys');
  const keys = Array.isArray(configuredKeys) ? configuredKeys.filter((key) => key instanceof Uint8Array) : [];
  return new DataKeys({ nodeName: host.name, secrets, cipher, logger, health: healthOf(host) }, keys);
});
