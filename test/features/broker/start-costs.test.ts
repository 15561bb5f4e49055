import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { NodePlacement } from '../../../src/state/placement/node-placement.ts';
import { startBrokers } from './cluster-fixture.ts';

describe('brokers that start', () => {
  it('do not rank the nodes for the slots that they wait for', async () => {
    const explain = mock.method(NodePlacement.prototype, 'explain');
    try {
      await startBrokers();
      assert.equal(explain.mock.callCount(), 0);
    } finally {
      explain.mock.restore();
    }
  });
});
