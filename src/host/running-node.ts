import { ClusterError } from '../base/errors.ts';
import { optionError } from '../base/option-checks.ts';
import type { HostNode } from './host-node.ts';

/**
 * Throws unless the node runs: `invalid-options` for something that is not a node, otherwise `not-started` or
 * `stopped`.
 */
export function checkRunning(node: HostNode): void {
  const value: unknown = node;
  const isNode = typeof value === 'object' && value !== null && 'parts' in value && 'state' in value;
  if (!isNode) throw optionError('the node', 'give what createNode returned', value);
  const { name, state } = node;
  if (state === 'running') return;
  const hasBegunToStop = state === 'stopping' || state === 'stopped';
  if (hasBegunToStop) throw new ClusterError('stopped', `node ${name} is ${state}; make another`);
  throw new ClusterError('not-started', `node ${name} is ${state}; await start() first`);
}

/**
 * Like `checkRunning`, but accepts a stopping node, whose handlers may still use its features. `FeatureHost.use`
 * refuses features that have already stopped.
 */
export function checkUsable(node: HostNode): void {
  if (node.state !== 'stopping') checkRunning(node);
}
