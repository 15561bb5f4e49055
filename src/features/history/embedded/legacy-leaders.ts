/**
 * Compatibility with nodes of release 98126cf8. They can lead an embedded history, but cannot apply corrections
 * (`rewrite`), or read the newer encodings of hourly summaries.
 */
import type { FeatureHost } from '../../../host/feature.ts';
import { leaderContract } from './leader-contract.ts';
import { dayMs } from './machine/manifest.ts';

/** Tracks the nodes of release 98126cf8 that have a history. */
export interface OlderNodes {
  readonly isRunning: () => boolean;
  /**
   * Like `isRunning`, but also true for a day after such a node has left, since it may only be restarting, unless it is
   * back with a later release.
   */
  readonly isExpected: () => boolean;
  stop(): void;
}

/** Starts watching the nodes that have this history. */
export function watchOlderNodes(host: FeatureHost, history: string): OlderNodes {
  const { clock } = host.environment;
  /** For each node of the old release, the time until which it is expected. `Infinity` while it runs. */
  const untilMs = new Map<string, number>();
  const watching = host.clusterParts.rpc.instances$(leaderContract).subscribe(({ kind, instance }) => {
    const { id, node, service } = instance;
    if (id !== history) return;
    if ('rewrite' in service.methods) untilMs.delete(node);
    else untilMs.set(node, kind === 'removed' ? clock.now() + dayMs : Infinity);
  });
  return {
    isRunning: () => [...untilMs.values()].includes(Infinity),
    isExpected: () => [...untilMs.values()].some((atMs) => atMs > clock.now()),
    stop: () => watching.unsubscribe(),
  };
}
