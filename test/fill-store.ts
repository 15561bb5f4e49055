import assert from 'node:assert/strict';
import { LogStateStore } from '../src/io/storage/state/log-state-store.ts';
import type { ClusterNode } from '../src/node/cluster-node.ts';

/** Makes the state store of a node full until its next start. The limit is so low that no table counts as small. */
export function fillStore(node: Pick<ClusterNode, 'parts'>): void {
  const state = node.parts.storage?.state;
  assert.ok(state instanceof LogStateStore);
  state.table('padding').put('padding', new Uint8Array(2000));
  state.bytesMax = 1000;
}
