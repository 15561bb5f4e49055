import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Pending } from '../../../src/base/pending.ts';
import { defineRuleStep } from '../../../src/features/rules/define-rule-step.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { createNode } from '../../../src/node/create-node.ts';
import { startRules } from '../../../src/features/rules/node-rules.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('rules on a node', () => {
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-rules-'));
  const file = join(folder, 'hot.yaml');
  const rule = 'name: hot\nfrom: /t/{room}\nwhere: value > 30\nto: /störung/{room}\n';

  after(() => rmSync(folder, { recursive: true }));

  it('stop when their node stops, and are part of its metrics', async () => {
    writeFileSync(file, rule);
    const node = createNode({ host: '127.0.0.1', port: 0, seeds: [], logger: false });
    await node.start();
    const rules = await startRules(node, [file]);
    node.bus.publish('/t/a', 31);
    node.bus.publish('/t/a', 29);
    assert.deepEqual(rules.names, ['hot']);
    await node.stop();
    assert.equal(rules.stats()[0]?.counters.matched, 1);
    const metrics = node.metricsText();
    assert.match(metrics, /^scalebus_rule_events_total\{rule="hot",event="in"\} 2$/m);
    assert.match(metrics, /^scalebus_rule_events_total\{rule="hot",event="published"\} 1$/m);
    await rules.stop();
  });

  it('show an action that fails after the metrics were read', async () => {
    const cluster = new SimCluster(8, ['n1']);
    const metrics = new ProcessMetrics();
    const node = await cluster.settle(cluster.start('n1', { metrics }), 20_000);
    const write = new Pending();
    const later = defineRuleStep({ read: (field) => field.count('a number'), compile: () => () => write.promise });
    writeFileSync(file, 'name: r\nfrom: /t\nlater: 1\n');
    const rules = await startRules(node, [file], { steps: { later } });
    const readFailed = async (): Promise<string | undefined> => {
      await cluster.pass(2000);
      return /event="failed"\} (\d+)/.exec(metrics.toPrometheusText())?.[1];
    };
    node.bus.publish('/t', 1);
    assert.notEqual(await readFailed(), '1');
    write.reject(new Error('the disk is full'));
    assert.equal(await readFailed(), '1');
    await cluster.settle(rules.stop(), 5000);
  });

  it('are checked against the product that the node knows when they start', async () => {
    const node = createNode({
      host: '127.0.0.1',
      port: 0,
      seeds: [],
      logger: false,
      registry: true,
      data: join(folder, 'data'),
    });
    await node.start();
    try {
      const apply = async (properties: string): Promise<void> => {
        const text = `kind: product\nname: boiler\nproperties: { ${properties} }`;
        await node.resources.wait((await node.resources.apply([{ file: 'f', text }])).revision);
      };
      writeFileSync(file, 'name: r\nfrom: /device/boiler/*/message/**\nwhere: value.properties.rssi < 0\nto: /out');
      await apply('t: number');
      await assert.rejects(startRules(node, [file]), /found "rssi"/);
      await apply('t: number, rssi: number');
      await startRules(node, [file]);
    } finally {
      await node.stop();
    }
  });

  it('are read in UTF-16, and rejected in a legacy encoding with the position of the first invalid byte', async () => {
    const cluster = new SimCluster(8, ['n1']);
    const node = await cluster.settle(cluster.start('n1'), 20_000);
    writeFileSync(file, Buffer.from(`\ufeff${rule}`, 'utf16le'));
    const rules = await startRules(node, [file]);
    const heard: string[] = [];
    node.bus.subscribe('/störung/*', ({ topic }) => void heard.push(topic));
    node.bus.publish('/t/a', 31);
    assert.deepEqual(heard, ['/störung/a']);
    await cluster.settle(rules.stop(), 5000);
    writeFileSync(file, Buffer.from(rule, 'latin1'));
    await assert.rejects(startRules(node, [file]), (error: Error) => {
      assert.ok(error.message.includes(`${file}:4:8: expected a file in UTF-8; save it in that encoding`));
      return true;
    });
  });
});
