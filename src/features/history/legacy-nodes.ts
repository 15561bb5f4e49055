/** Compatibility with nodes up to release 23bcc59, which have no history. */
import type { Unlisten } from '../../base/listeners.ts';
import { byTag, findMissingCapability } from '../../host/capabilities.ts';
import { healthOf } from '../../host/node-health.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { historyTag } from './api/legacy-tag.ts';

/**
 * Lists the members whose release has no history. Their reports are recorded, but they send it no commands or alarms.
 */
export function findOlderNodes({ clusterParts }: FeatureHost): readonly string[] {
  // Use `clusterParts.rpc`, because a history starts before its node runs, and `node.rpc` throws until then.
  return findMissingCapability(clusterParts.rpc.instances(historyTag.service), byTag(historyTag.name)).toSorted();
}

/** Describes what a history is missing because of these nodes. */
export function describeOlderNodes(nodes: readonly string[]): string {
  const problem =
    'the history gets no commands and alarms from nodes of an earlier release, and may miss reports that they acknowledge';
  return `${problem}: ${nodes.join(', ')}`;
}

/** Raises a warning while the cluster has such nodes, until the returned function is called. */
export function watchOlderNodes(node: FeatureHost): Unlisten {
  let reported = '';
  let clear: (() => void) | undefined;
  const check = (): void => {
    const older = findOlderNodes(node);
    if (older.join() === reported) return;
    reported = older.join();
    clear?.();
    if (older.length === 0) return;
    const [message, remedy] = [describeOlderNodes(older), 'upgrade these nodes'];
    node.parts.logger.warn(`${message}; ${remedy}`);
    clear = healthOf(node).raise({ kind: 'at-risk', subject: 'history and earlier releases', message, remedy });
  };
  const unlisten = node.clusterParts.rpc.listen(({ instance }) =>
    instance.service.name === historyTag.service ? check() : undefined,
  );
  check();
  return () => {
    unlisten();
    clear?.();
  };
}
