import type { Unlisten } from '../../../base/listeners.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';
import { countNamedNodes } from '../../../host/named-nodes.ts';
import { watchLostNodes } from '../../../state/registry/api/lost-nodes.ts';
import { registry } from '../../../state/registry/feature.ts';

/**
 * What a broker's node knows about absent nodes. The broker uses it to decide whether MQTT sessions may still be stored
 * on a node that is down, and so whether to wait for that node.
 */
export interface OtherNodes {
  /** True if this node has a data directory, and sees fewer members than its options `seeds` or `nodes` name. */
  hasMissingSeeds(): boolean;
  /**
   * Calls `changed` on each change with all nodes that an operator has declared lost for good, with `scalebus lose`.
   */
  watchLost(changed: (lost: ReadonlySet<string>) => void): Unlisten;
}

/** Creates the `OtherNodes` of a node. It does not start a registry in a cluster that has none. */
export function otherNodesOf(node: HostNode): OtherNodes {
  const expected = node.parts.storage === undefined ? 1 : countNamedNodes(hostOf(node).options, node.address);
  return {
    hasMissingSeeds: () => node.members().length < expected,
    watchLost: (changed) => {
      const keys = hostOf(node).api(registry);
      const onFailed = (error: unknown): void => {
        if (node.state === 'running') node.parts.logger.warn('the MQTT broker cannot read the lost nodes', { error });
      };
      let isWatching = true;
      let unwatch: Unlisten | undefined;
      keys.whenPresent(() => {
        if (isWatching) unwatch = watchLostNodes(keys, changed, onFailed);
      });
      return () => {
        isWatching = false;
        unwatch?.();
      };
    },
  };
}
