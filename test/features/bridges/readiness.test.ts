import assert from 'node:assert/strict';
import { stripVTControlCharacters } from 'node:util';
import { bridgeToLine } from '../../../src/features/bridges/commands/bridge-lines.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { reportToLines } from '../../../src/state/resources/commands/resource-lines.ts';
import { BridgeLab } from './bridge-lab.ts';

const bridge = 'kind: bridge\nname: cloud\nserver: tcp://t1\nforwards: [/out/**]\n';
const rule = 'kind: rule\nname: pass\nneeds: [bridge/cloud]\nfrom: /in\nto: /out/a\n';

describe('a bridge that cannot write', () => {
  for (const cause of ['refuses each message', 'refuses the login']) {
    it(`is not ready while its server ${cause}, and a rule that needs it fills its queue`, async () => {
      const lab = new BridgeLab();
      const { cluster, targets } = lab;
      await lab.open(
        {},
        { metrics: new ProcessMetrics(), registry: new MemoryRegistry(cluster.network.machine('registry').clock) },
      );
      const { resources, bus } = lab.node;
      const look = async () => {
        const [info, [report]] = [await lab.info('cloud'), await cluster.settle(resources.status())];
        assert.ok(report !== undefined);
        const metric = /scalebus_bridge_ready{bridge="cloud".*} (\d)/.exec(lab.node.metricsText())?.[1];
        const states = [report.state, ...report.resources.map(({ state }) => state)];
        const lines = [bridgeToLine(info), ...reportToLines(report)].map((line) => stripVTControlCharacters(line));
        return { facts: [info.ready, metric, ...states], counters: info.counters, lines };
      };
      if (cause === 'refuses the login') targets[1].set('refuses');
      else targets[1].chooseReasonCode = () => 0x87;
      await cluster.settle(resources.apply([{ file: 'f', text: bridge }]));
      await cluster.pass(1000);
      bus.publish('/out/a', 1);
      await cluster.pass(12_000);
      await cluster.settle(resources.apply([{ file: 'f', text: rule }]));
      await cluster.pass(5000);
      bus.publish('/in', 2);
      await cluster.pass(1000);
      const bad = await look();
      assert.deepEqual([bad.facts, bad.counters.taken], [[false, '0', 'ready', 'failed', 'ready'], 2]);
      assert.equal(bad.lines.filter((line) => /not ready: .*not authorized/.test(line)).length, 2);
      targets[1].set();
      targets[1].chooseReasonCode = () => 0;
      await cluster.pass(35_000);
      const well = await look();
      assert.deepEqual([well.facts, well.counters.delivered], [[true, '1', 'ready', 'ready', 'ready'], 2]);
    });
  }

  it('is not ready without its server even if nothing is queued, and is ready on a backup server', async () => {
    const lab = await new BridgeLab().open();
    for (const target of lab.targets) target.set('killed');
    await lab.cluster.pass(2000);
    const down = await lab.info();
    assert.deepEqual([down.ready, typeof down.trouble], [false, 'string']);
    lab.targets[1].set();
    await lab.cluster.pass(15_000);
    const { state, ready, trouble } = await lab.info();
    assert.deepEqual([state, ready, trouble], ['backup', true, undefined]);
  });
});
