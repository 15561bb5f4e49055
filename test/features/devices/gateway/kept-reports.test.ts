import assert from 'node:assert/strict';
import { ClusterError } from '../../../../src/base/errors.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import type { DecodedItem } from '../../../../src/features/devices/api/device.ts';
import { DeviceGateway } from '../../../../src/features/devices/gateway/device-gateway.ts';
import { JsonProtocol } from '../../../../src/features/devices/gateway/json-protocol.ts';
import { SessionTable } from '../../../../src/features/devices/session/session-table.ts';
import type { KeepOutcome } from '../../../../src/state/sinks/api.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { type FakeClient, FakeComponent } from '../fake-client.ts';
import { PlainCluster } from '../plain-bus.ts';
import { createPlainHost } from '../plain-host.ts';
import { gatewayMetrics } from '../../../../src/features/devices/api/gateway-metrics.ts';
import { ProcessMetrics } from '../../../../src/io/metrics/process-metrics.ts';

const kept: KeepOutcome = { kind: 'kept', reached: 1, missing: 0 };
const retry: KeepOutcome = { kind: 'retry', error: new ClusterError('unavailable', 'the stream is away') };
const refused: KeepOutcome = { kind: 'refused', error: new ClusterError('too-large', 'the record is too large') };
const report: DecodedItem = { kind: 'report', device: { product: 'p', id: 'd' }, properties: {} };
const answer: DecodedItem = { kind: 'send', message: { topic: 'ok', payload: new Uint8Array(), qos: 0, headers: {} } };

interface Setup {
  readonly simulator: Simulator;
  readonly metrics: ProcessMetrics;
  readonly gateway: DeviceGateway;
  readonly client: FakeClient;
  /** Each one ends a call of `keep`. */
  readonly open: ((outcome: KeepOutcome) => void)[];
  readonly values: unknown[];
}

/** A gateway that reads these items from each frame. */
async function startGateway(items: readonly DecodedItem[]): Promise<Setup> {
  const simulator = new Simulator({ seed: 1 });
  const bus = new PlainCluster(simulator).bus('n1');
  const component = new FakeComponent();
  const open: Setup['open'] = [];
  const metrics = new ProcessMetrics();
  const values: unknown[] = [];
  const gateway = new DeviceGateway({
    acknowledgements: gatewayMetrics.acknowledgementDuration.in(metrics, { transport: 'fake' }),
    bus,
    durablePublisher: {
      isDurable: true,
      isNeeded: () => true,
      keep: (_topic, value) =>
        new Promise((resolve) => {
          values.push(value);
          open.push(resolve);
        }),
    },
    component,
    protocol: Object.assign(new JsonProtocol(), { decode: () => items }),
    sessions: new SessionTable(),
    clock: simulator,
    random: simulator.random,
    logger: silentLogger,
    host: createPlainHost(bus, simulator, 'n1'),
  });
  await gateway.start();
  return { simulator, metrics, gateway, client: component.connect('c'), open, values };
}

describe('a device gateway with replication', () => {
  it('measures the time until a report is stored, unless it needs no acknowledgement', async () => {
    const { simulator, metrics, gateway, client, open } = await startGateway([report]);
    client.say('frame', '', { qos: 0 });
    client.say('frame', '', { qos: 1 });
    simulator.run(50);
    open[0]?.(kept);
    await client.outcome;
    assert.match(metrics.toPrometheusText(), /_sum\{transport="fake"\} 0\.05\n.*_count\S+ 1\n/);
    await gateway.stop();
  });

  for (const [outcomes, expected, answerCount] of [
    [[kept, kept], 'taken', 1],
    [[kept, retry], 'retry', 0],
    [[refused, retry], 'retry', 0],
    [[refused, kept], 'payload-invalid', 0],
  ] as const) {
    it(`returns ${expected} for a frame whose reports are ${outcomes.map(({ kind }) => kind).join(' and ')}`, async () => {
      const { gateway, client, open } = await startGateway([report, report, answer]);
      client.say('frame', '', { qos: 1 });
      assert.deepEqual([open.length, client.sent], [2, []]);
      for (const [at, outcome] of outcomes.entries()) open[at]?.(outcome);
      assert.deepEqual([await client.outcome, client.sent.length], [expected, answerCount]);
      assert.equal(gateway.counters.messagesRefused, outcomes.filter((one) => one !== kept).length);
    });
  }

  it('copies a Buffer, and keeps it a Buffer', async () => {
    const raw = Buffer.from('abc');
    const { client, values } = await startGateway([{ ...report, properties: { raw } }]);
    client.say('frame', '', { qos: 1 });
    raw.fill(0);
    assert.deepEqual(Object(values[0]).properties, { raw: Buffer.from('abc') });
  });

  it('lets no frame wait for the confirmation of an earlier one', async () => {
    const { client, open } = await startGateway([report, report]);
    for (let count = 0; count < 3; count += 1) client.say('frame', '', { qos: 1 });
    assert.equal(open.length, 6);
  });

  it('does not wait for a report that gets no acknowledgement', async () => {
    const { client, open } = await startGateway([report]);
    assert.deepEqual([client.say('frame', ''), open], ['taken', []]);
  });
});
