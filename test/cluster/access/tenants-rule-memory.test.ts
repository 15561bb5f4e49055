import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { message } from '../../features/broker/broker-fixture.ts';
import { subscribe, TenantSite } from './tenant-site.ts';

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);

describe('the memory of the rule of a tenant', () => {
  it('does not retain a large value from its last failure', async () => {
    const site = await TenantSite.start();
    await site.apply('admin@acme', `{ kind: rule, name: r, from: /in, where: 'value.nope > 1', to: /out }`);
    await site.read('admin@acme', 'publish', { topic: '/in', value: { n: 1 } });
    await site.plant.pass(500);
    assert.match(await site.read('admin@acme', 'rules'), /"event":"\/in \{\\"n\\":1/);
    await site.read('admin@acme', 'publish', { topic: '/in', value: { list: numbers(1000).map(() => ({})) } });
    await site.plant.pass(500);
    assert.match(await site.read('admin@acme', 'rules'), /"event":"\/in [^{]*too large to keep/);
  });

  describe('with little memory for acknowledged reports', () => {
    const metrics = new ProcessMetrics();
    const from = '/device/boiler/*/message/property/report';
    const warnings: string[] = [];
    const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
    let site: TenantSite;
    before(async () => {
      site = await TenantSite.start({ copies: 3, metrics, logger }, ['b', 'c']);
      await site.plant.apply('{ kind: tenant, name: acme, ruleBytesMax: 64KiB }');
    });

    async function report(fields: string, payloads: readonly string[]): Promise<readonly number[]> {
      await site.plant.apply(`{ kind: rule, name: r, tenant: acme, from: ${from}, ${fields}, to: /mqtt/out }`);
      await site.plant.pass(5000);
      const [device, reader] = [await site.connect('admin@acme', 'b1'), await site.connect('admin@acme', 'reader')];
      await subscribe(reader, 'out');
      for (const [n, text] of payloads.entries()) {
        device.send({ ...message('boiler/b1/report', text, 1), messageId: n + 1 });
      }
      await site.plant.pass(10_000);
      return [device.take().length, reader.take().length];
    }

    it('limits the ids that a stateless rule remembers @slow', async () => {
      assert.deepEqual(
        await report(
          `select: '1'`,
          numbers(50).map((n) => `{"n":${n}}`),
        ),
        [50, 50],
      );
      // The warning does not wait for a reader of the metrics.
      assert.match(warnings.join('\n'), /a repeated report can count twice/);
      // Half of 4 KiB has capacity for 8 ids.
      assert.match(metrics.toPrometheusText(), /^scalebus_tenant_rule_overflows_total\{.*"ids"\} 42$/m);
    });

    it('counts no overflow for ids that are too old to be redelivered @slow', async () => {
      await site.plant.pass(20_000);
      const payloads = numbers(8).map((n) => `{"n":${n}}`);
      assert.deepEqual(await report(`select: '2'`, payloads), [8, 8]);
      assert.match(metrics.toPrometheusText(), /^scalebus_tenant_rule_overflows_total\{.*"ids"\} 42$/m);
    });

    it('accepts a report that is larger than the capacity for queued events @slow', async () => {
      const payloads = numbers(3).map((n) => JSON.stringify({ n, text: 'x'.repeat(10_000) }));
      const fields = `each: value.properties.n, window: 1s, aggregate: { n: { last: value.properties.n } }`;
      assert.deepEqual(await report(fields, payloads), [3, 3]);
    });
  });
});
