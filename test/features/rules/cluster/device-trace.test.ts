import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connectAsync } from 'mqtt';
import { firstValueFrom } from 'rxjs';
import { createMqttBroker, createNode } from '../../../../src/index.ts';
import { runRuleText } from '../cluster-rules.ts';
import { startWebServer } from '../steps/outside-servers.ts';

interface Span {
  readonly name: string;
  readonly node: string;
  readonly traceId: string;
  readonly spanId: string;
  readonly parentId: string | null;
}

const device = '/device/{product}/{device}/**';
const actions = (wait: string): string =>
  `steps: [{ command: { product: boiler, device: '{id}', name: fan, wait: ${wait} } }, { bridge: cloud }]\nonFailure: { to: /failed, select: error }`;

describe('the trace of a message of an MQTT device', () => {
  for (const [kind, fields, wait] of [
    ['filter', 'where: value.properties.t > 30', 'replied'],
    ['filter', 'where: value.properties.t > 30', 'sent'],
    ['alarm', 'each: id\nalarm: { raise: value.properties.t > 30 }', 'replied'],
  ] as const) {
    it(`goes through a ${kind} rule on another node, to its command (wait: ${wait}) and its bridge @slow`, async () => {
      const data = mkdtempSync(join(tmpdir(), 'scalebus-trace-'));
      const web = await startWebServer([]);
      const gateway = createNode({ name: 'gateway', port: 0, seeds: [], logger: false });
      await gateway.start();
      const rules = createNode({
        name: 'rules',
        data,
        registry: true,
        port: 0,
        seeds: [gateway.address],
        joinTimeoutMs: 20_000,
        logger: false,
      });
      try {
        const broker = createMqttBroker(gateway, { listen: '127.0.0.1:0', devices: true });
        await Promise.all([broker.start(), rules.start()]);
        await rules.bridges.start('cloud', { server: `http://${web.host}`, forwards: [{ from: '/none' }] });
        await runRuleText(rules, `name: cool\nfrom: /device/boiler/{id}/message/**\n${fields}\n${actions(wait)}`);
        const boiler = await connectAsync(`mqtt://${broker.address}`, { reconnectPeriod: 0 });
        const commanded = new Promise((resolve) => boiler.once('message', resolve));
        if (wait === 'replied') boiler.on('message', (_, command) => boiler.publish('boiler/b1/reply', command));
        await boiler.subscribeAsync('boiler/b1/command/+');
        const spans: Span[] = [];
        const expected = [
          `gateway publish ${device}`,
          'rules rule cool steps.1',
          `rules request ${device}`,
          `gateway process ${device}`,
          'rules rule cool steps.2',
          'rules send cloud',
        ];
        const follower = rules.bus.subscribe('/trace/device/boiler/b1/message/**', ({ value }) => {
          spans.push(value as Span);
          const isWhole = spans.every(
            ({ parentId }) => parentId === null || spans.some(({ spanId }) => spanId === parentId),
          );
          if (isWhole && expected.every((one) => spans.some(({ node, name }) => `${node} ${name}` === one))) {
            rules.bus.publish('/whole', 'whole');
          }
        });
        await follower.ready({ scope: 'cluster' });
        const end = firstValueFrom(rules.bus.observe(['/whole', '/failed']));
        boiler.publish('boiler/b1/report', '{"t":31}');
        assert.equal((await end).value, 'whole');
        assert.deepEqual(new Set(spans.map(({ traceId }) => traceId)).size, 1);
        assert.equal(await commanded, 'boiler/b1/command/fan');
        assert.equal(web.got.length, 1);
        await boiler.endAsync();
      } finally {
        await Promise.all([rules.stop(), gateway.stop()]);
        web.close();
        rmSync(data, { recursive: true });
      }
    });
  }
});
