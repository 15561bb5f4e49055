import type { FeatureHost } from '../../host/feature.ts';
import { callWire } from '../../host/operations/call-nodes.ts';
import { nameToRef } from '../devices/api/device-names.ts';
import { rolloutHooksOf } from '../devices/api/message-hold.ts';
import { dialects } from './firmware-dialects.ts';
import type { RolloutSettings } from './machine/rollout-head.ts';
import { memberWires } from './wires.ts';

const timeoutMs = 5000;

/**
 * Installs the hook that holds back the desired values of a device during its firmware update. The cluster normally
 * writes these values to a device until it reports them, but in some protocols a write aborts the update. `documents`
 * are all rollouts of the cluster, so call this again whenever they change.
 */
export function holdWrites(host: FeatureHost, documents: Iterable<RolloutSettings>): void {
  const affected = [...documents].filter(({ protocol }) => dialects[protocol].forgetsOrderOnWrite === true);
  const products = new Set(affected.map(({ product }) => product));
  const isUpdating = async (device: string): Promise<boolean> => {
    if (!products.has(nameToRef(device).product)) return false;
    try {
      return await callWire(host.rpc, memberWires.isUpdating, { device }, { node: host.name, timeoutMs });
    } catch (error) {
      // Desired state must work without a rollout leader.
      host.parts.logger.debug('it is unknown whether a device updates, so it gets its desired values', {
        device,
        error,
      });
      return false;
    }
  };
  rolloutHooksOf(host).isUpdating = products.size === 0 ? undefined : isUpdating;
}
