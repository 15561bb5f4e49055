import assert from 'node:assert/strict';
import { pause } from '../../bench/harness/clock.ts';
import { compile } from '../../bench/harness/compile.ts';
import type { Given } from '../../bench/plant/reports.ts';
import { withSystem } from '../../bench/plant/systems.ts';

/** At least twice the highest rate of three nodes on two cores, which bench/RESULTS.md gives. */
const rate = 12_000;
const [devices, warmRate] = [3000, 500];
const [loadMs, sampleMs] = [60_000, 5000];
/** After a garbage collection, with buffers. A node of the soak has about 130 MiB. */
const liveMiBMax = 400;
/** It only ends a test that would hang. */
const patienceMs = 240_000;

describe('three nodes that get twice their highest rate of reports for a minute', function overload() {
  this.timeout(0);

  it('stay within a memory bound, and store every report that they acknowledged', async () => {
    await compile();
    await withSystem('three nodes', { devices, isSoak: true }, async ({ fleet, keepers }) => {
      // The highest rate is that of nodes which know their devices.
      await fleet.ask('report', { rate: warmRate, seconds: devices / warmRate }, patienceMs);
      await fleet.ask('start', { rate, reconnectsPerSecond: 0 });
      let mostMiB = 0;
      for (const endMs = performance.now() + loadMs; performance.now() < endMs;) {
        await pause(sampleMs);
        const bytes = await Promise.all(keepers.map((node) => node.ask<number>('liveBytes', undefined, patienceMs)));
        mostMiB = Math.max(mostMiB, Math.round(Math.max(...bytes) / 2 ** 20));
      }
      const given = await fleet.ask<Given>('giveUp', undefined, patienceMs);
      await fleet.stop();
      const acknowledged = given.count - given.open.length - devices;
      process.stdout.write(
        `      ${acknowledged} of ${given.count - devices} acknowledged, ${given.broken} connections ended, at most ${mostMiB} MiB in a node\n`,
      );
      await keepers[0].ask('checkAcknowledged', given, patienceMs);
      assert.ok(mostMiB <= liveMiBMax, `a node has held ${mostMiB} MiB`);
      assert.ok(acknowledged > 0, 'no report of the overload was acknowledged');
    });
  });
});
