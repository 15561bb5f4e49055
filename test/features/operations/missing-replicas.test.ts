import assert from 'node:assert/strict';
import { findMissingReplicas } from '../../../src/features/operations/missing-replicas.ts';

/** Each letter is a process on the machine of that name. */
function judge(machines: string): string {
  const dataNodes = Array.from(machines, (machine, at) => ({ name: `n${at}`, machine, copies: 3 as const }));
  const rest = { hasRegistry: true, voters: [], streams: [], leaderless: [], roles: [], unawaitedConsumers: [] };
  return findMissingReplicas({ ...rest, self: 'n0', copies: 3, dataNodes })
    .map(({ message }) => message)
    .join();
}

describe('the warning about the `copies` option', () => {
  it('counts machines, unless all processes share one', () => {
    assert.match(judge('aabb'), /only on these machines: a, b\.$/);
    assert.deepEqual([judge('aabbcc'), judge('aaa')], ['', '']);
  });
});
