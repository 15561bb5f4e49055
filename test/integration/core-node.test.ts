import assert from 'node:assert/strict';
import { operationsContract } from '../../src/host/operations-service/operations-contract.ts';
import { healthOf } from '../../src/host/node-health.ts';
import { createNode } from '../../src/index.ts';
import { createNode as createCoreNode } from '../../src/node/core.ts';

describe('a node of the core entry point beside a full one', () => {
  it('shows its warnings in the status', async () => {
    const full = createNode({ name: 'full', port: 0, seeds: [], registry: true, logger: false });
    await full.start();
    const small = createCoreNode({ name: 'small', port: 0, seeds: [full.address] });
    try {
      await small.start();
      await full.rpc.whenAvailable(operationsContract, { instancesMin: 2 });
      healthOf(small).raise({ kind: 'at-risk', subject: 'certificate', message: 'it ends soon', remedy: 'renew it' });
      const notice = { subject: 'disk', message: 'it fills', remedy: 'enlarge it' };
      healthOf(small).addCheck(() => [{ ...notice, kind: 'notice' }]);
      const report = (await full.resources.status()).find(({ node }) => node === 'small');
      assert.deepEqual([report?.state, report?.concerns?.map(({ subject }) => subject)], ['unused', ['certificate']]);
      assert.deepEqual(report?.notices, [notice]);
    } finally {
      await Promise.all([small.stop(), full.stop()]);
    }
  });
});
