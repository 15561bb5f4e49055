import assert from 'node:assert/strict';
import { compile } from '../../bench/harness/compile.ts';
import { check, measureLoad } from '../../bench/plant/costs.ts';
import { findMissing, replicatedPeers, withSystem } from '../../bench/plant/systems.ts';
import { skipBecause } from '../servers/needs.ts';

const devices = 30;
const load = { rate: 100, seconds: 1 };

describe('the peers of the bench that replicate', function peers() {
  this.timeout(0);

  for (const name of replicatedPeers) {
    it(`${name} has each acknowledged report on three servers, and fails the check without one of them`, async function () {
      const why = process.platform === 'linux' ? findMissing(name) : 'the bench needs Linux';
      if (why !== undefined) skipBecause(this, why);
      await compile();
      await withSystem(name, { devices, hasSessions: true }, async (system) => {
        // The second check shows that the session of the collector outlasts the first.
        for (let round = 0; round < 2; round += 1) {
          assert.ok((await measureLoad(system, load)).cpuUs > 0);
          await check(system, devices);
        }
        const [, second] = system.pids();
        assert.ok(second !== undefined);
        process.kill(second, 'SIGKILL');
        await assert.rejects(check(system, devices), /three complete replicas|fetch failed/);
      });
    });
  }
});
