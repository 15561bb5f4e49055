import type { FeatureHost, FeatureRef } from '../../host/feature.ts';
import { checkUsable } from '../../host/running-node.ts';
import type { History } from './api.ts';
import type { NodeHistories } from './node-histories.ts';

/** The histories of a running node. */
export interface RunningHistories {
  readonly histories: NodeHistories;
  stop(): Promise<void>;
}

export const historyRef: FeatureRef<RunningHistories, History> = { name: 'history' };

/** Loads the feature. Rejects with `not-started` or `stopped` if the node is not running. */
export async function loadHistory(host: FeatureHost): Promise<RunningHistories> {
  if (host.find(historyRef) === undefined || host.state === 'stopped') checkUsable(host);
  return host.use(historyRef);
}
