import assert from 'node:assert/strict';
import { generate } from 'mqtt-packet';
import { takeoverDeliveriesMax, tenantTurnsOf, turnDeliveriesMax } from '../../../src/cluster/bus/tenant-turns.ts';
import { readField } from '../../../src/base/errors.ts';
import { Budget } from '../../../src/expression/budget.ts';
import { TenantQuota } from '../../../src/features/rules/quota/tenant-quota.ts';
import { ProcessMetrics } from '../../../src/io/metrics/process-metrics.ts';
import { message } from '../../features/broker/broker-fixture.ts';
import type { RawClient } from '../../features/broker/gateway/mqtt-fixture.ts';
import { key, TenantSite } from './tenant-site.ts';

const numbers = (length: number): number[] => Array.from({ length }, (_, index) => index);
const ruleCount = 50;

describe('the work that a tenant with many rules causes in one turn', () => {
  let site: TenantSite;

  async function start(rules: readonly string[], ...given: Parameters<typeof TenantSite.start>): Promise<void> {
    site = await TenantSite.start(...given);
    await site.plant.apply(...rules.map((fields, at) => `{ kind: rule, name: r${at}, tenant: acme, ${fields} }`));
    await site.plant.pass(5000);
  }

  /** Counts the events of a topic of the tenant: all of them, and the most in one turn. */
  function watch(topic: string): { readonly values: string[]; turnMax: number } {
    const seen = { values: [] as string[], turnMax: 0 };
    let count = 0;
    site.node.bus.subscribe(`/$tenant/acme${topic}`, ({ value }) => {
      if (count === 0) site.node.parts.clock.afterTurn(() => (count = 0));
      seen.turnMax = Math.max(seen.turnMax, (count += 1));
      seen.values.push(String(value instanceof Uint8Array ? Buffer.from(value) : value));
    });
    return seen;
  }

  function send(client: RawClient, count: number, qos: 0 | 1): void {
    const packets = numbers(count).map((n) => ({ ...message('in', String(n), qos), messageId: n + 1 }));
    client.bytes(Buffer.concat(packets.map((packet) => generate(packet, { protocolVersion: 5 }))));
  }

  const filters = (from: string): string[] => numbers(ruleCount).map(() => `from: ${from}, where: 'false', to: /no`);
  const witness = 'from: /mqtt/in, to: /out';

  it('is limited for a burst of its clients, whose messages keep their order', async () => {
    await start([witness, ...filters('/mqtt/in').slice(1)]);
    const [arrived, out] = [watch('/mqtt/in'), watch('/out')];
    send(await site.connect('admin@acme', 'one'), 250, 0);
    await site.plant.pass(2000);
    assert.ok(arrived.turnMax * ruleCount <= turnDeliveriesMax + ruleCount, `${arrived.turnMax} messages`);
    assert.deepEqual(out.values, numbers(250).map(String));
  });

  it('is limited if its rules feed each other', async () => {
    await start([...numbers(10).map(() => 'from: /mqtt/in, to: /next'), ...filters('/next')]);
    const next = watch('/next');
    send(await site.connect('admin@acme', 'one'), 30, 0);
    await site.plant.pass(2000);
    assert.ok(next.turnMax * ruleCount <= 10_000, `${next.turnMax} outputs`);
    assert.equal(next.values.length, 300);
  });

  it('is limited for acknowledged messages, and all of them arrive in their order @slow', async () => {
    await start([witness, ...filters('/mqtt/in').slice(1)], { copies: 3 }, ['b', 'c']);
    const [arrived, out] = [watch('/mqtt/in'), watch('/out')];
    const client = await site.connect('admin@acme', 'one');
    // The rules refuse all events at first.
    Budget.of(site.node.parts.clock, 'acme').spendOutsideEvaluation(250_000);
    send(client, 30, 1);
    await site.plant.pass(5000);
    assert.ok(arrived.turnMax <= 10, `${arrived.turnMax} messages`);
    assert.equal(client.take().filter((packet) => /^puback \d+( 0x0)?$/.test(packet)).length, 30);
    assert.deepEqual(out.values, numbers(30).map(String));
  });

  describe('with devices whose messages have waited for the directory', () => {
    const reports = '/device/boiler/*/message/property/report';
    const one = (n: number): string => `{"n":${n}}`;

    for (const [what, from, deviceCount, payloads, levels] of [
      ['the messages of one', reports, 1, numbers(40).map(one), [1]],
      ['their MQTT topics', '/mqtt/boiler/*/report', 1, numbers(40).map(one), [1]],
      ['the first messages of many', reports, 30, [one(0)], [0]],
      ['a list of readings', reports, 1, [`[${numbers(40).map(one).join()}]`], [0, 1]],
    ] as const) {
      for (const qos of levels) {
        it(`is limited for ${what} at QoS ${qos} @slow`, async () => {
          await start(filters(from), { copies: 3 }, ['b', 'c']);
          const devices = numbers(deviceCount).map((at) => `boiler/b${at}`);
          const clients: RawClient[] = [];
          for (const device of devices) {
            await site.read('admin@acme', 'devices/put', { device, entry: { secrets: { password: key } } });
            clients.push(await site.connect('admin@acme', device));
          }
          const [arrived, order] = [watch(from), [] as unknown[]];
          site.node.bus.subscribe(`/$tenant/acme${reports}`, ({ value }) => {
            order.push(readField(readField(value, 'properties'), 'n'));
          });
          // The answers of the directory come together.
          for (const node of ['b', 'c']) site.plant.network.machine(node).loop.stall(300, 'timer');
          for (const [at, client] of clients.entries()) {
            const packets = payloads.map((text, n) => ({
              ...message(`${devices[at]}/report`, text, qos),
              messageId: n + 1,
            }));
            client.bytes(Buffer.concat(packets.map((packet) => generate(packet, { protocolVersion: 5 }))));
          }
          await site.plant.pass(5000);
          assert.ok(arrived.turnMax * ruleCount <= turnDeliveriesMax + ruleCount, `${arrived.turnMax} messages`);
          assert.deepEqual(order, deviceCount === 1 ? numbers(40) : devices.map(() => 0));
          const acknowledged = clients
            .flatMap((client) => client.take())
            .filter((packet) => /^puback \d+( 0x0)?$/.test(packet));
          assert.equal(acknowledged.length, qos * deviceCount * payloads.length);
        });
      }
    }
  });

  it('drops no rule output for an acknowledged message, however many subscribers receive it', async () => {
    await start([`from: /mqtt/in, steps: [{ forEach: '${JSON.stringify(numbers(400))}', to: /out }]`], { copies: 3 }, [
      'b',
      'c',
    ]);
    const receivers = numbers(10).map(() => watch('/out'));
    send(await site.connect('admin@acme', 'one'), 1, 1);
    await site.plant.pass(3000);
    assert.deepEqual(
      receivers.map(({ values }) => values.length),
      numbers(10).map(() => 400),
    );
  });

  for (const [what, end] of [
    ['connects again', () => site.connect('admin@acme', 'one')],
    ['closes and connects again', (client: RawClient) => (client.connection.end(), site.connect('admin@acme', 'one'))],
  ] as const) {
    it(`loses no message of a client that ${what} while it waits for its turn`, async () => {
      await start([witness]);
      const [client, out] = [await site.connect('admin@acme', 'one'), watch('/out')];
      const turns = tenantTurnsOf(site.node.parts.clock);
      // No turn has capacity, as behind many other senders.
      turns.mustWait = () => true;
      turns.wait = () => () => undefined;
      send(client, 3, 0);
      await site.plant.pass(100);
      assert.equal(out.values.length, 0);
      await end(client);
      await site.plant.pass(100);
      assert.deepEqual(out.values, ['0', '1', '2']);
    });

    it(`is limited for the flood of a client that ${what}, and the rest counts as refused`, async () => {
      const metrics = new ProcessMetrics();
      await start([witness, ...filters('/mqtt/in').slice(1)], { metrics });
      const [client, arrived] = [await site.connect('admin@acme', 'one'), watch('/mqtt/in')];
      const turns = tenantTurnsOf(site.node.parts.clock);
      turns.mustWait = () => true;
      turns.wait = () => () => undefined;
      send(client, 900, 0);
      await site.plant.pass(100);
      await end(client);
      await site.plant.pass(100);
      assert.ok(arrived.turnMax * ruleCount <= takeoverDeliveriesMax + ruleCount, `${arrived.turnMax} messages`);
      assert.ok(arrived.values.length * ruleCount > turnDeliveriesMax * 4, `${arrived.values.length} messages`);
      const refused = /scalebus_mqtt_events_total\{[^}]*event="messagesRefused"[^}]*\} (\d+)/.exec(
        metrics.toPrometheusText(),
      )?.[1];
      assert.equal(Number(refused), 900 - arrived.values.length);
    });
  }

  it('counts each lost event, and reports only the first one', async () => {
    await start([witness]);
    await site.plant.apply('{ kind: tenant, name: acme, ruleBytesMax: 64KiB }');
    await site.plant.pass(1000);
    const [client, out] = [await site.connect('admin@acme', 'one'), watch('/out')];
    const budget = Budget.of(site.node.parts.clock, 'acme');
    const { events } = TenantQuota.of(budget);
    const refuse = events.refuse.bind(events);
    let errorCount = 0;
    events.refuse = () => {
      errorCount += 1;
      return refuse();
    };
    budget.spendOutsideEvaluation(250_000);
    send(client, 100, 0);
    await site.plant.pass(2000);
    assert.deepEqual([errorCount, events.overCount + out.values.length], [1, 100]);
    assert.match(await site.read('admin@acme', 'rules'), /events that wait/);
  });
});
