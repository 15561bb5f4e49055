import assert from 'node:assert/strict';
import type { DeviceProtocol } from '../../../../src/features/devices/api/device.ts';
import { productsOf } from '../../../../src/features/devices/api/node-products.ts';
import { JsonProtocol } from '../../../../src/features/devices/gateway/json-protocol.ts';
import { CheckedProduct } from '../../../../src/features/devices/models/checked-product.ts';
import { SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { runRuleText } from '../../rules/cluster-rules.ts';
import { watchStates, watchTopics } from './fleet-fixture.ts';

const onlineForMs = 100_000;
const json = new JsonProtocol();
const parents: Readonly<Record<string, string>> = { child: 'connected', orphan: 'carrier' };
/** Two devices send through a parent, and `bye` says that it is offline. */
const protocol: DeviceProtocol = Object.assign(new JsonProtocol(), {
  decode: ((message, client) => {
    const decoded = json.decode(message, client);
    if (!('device' in decoded)) return decoded;
    if (decoded.kind === 'event') return { kind: 'offline', device: decoded.device };
    const id = parents[decoded.device.id];
    return id === undefined ? decoded : { ...decoded, via: { product: 'p', id } };
  }) satisfies DeviceProtocol['decode'],
});

/** `n1` has one device in each state. */
async function start(names: readonly string[], rule?: string) {
  const cluster = new SimCluster(5, names);
  const fleet = new SimFleet(cluster, protocol);
  const startNode = async (name: string): Promise<void> => {
    await cluster.settle(fleet.start(name, { data: 'data' }));
    const { parts } = cluster.node(name);
    for (const model of [
      { name: 'timed', onlineForMs },
      { name: 'brief', onlineForMs: 1000 },
      { name: 'quiet', silentAfterMs: 1000 },
    ]) {
      productsOf(cluster.node(name)).add(new CheckedProduct(model, parts));
    }
    if (rule !== undefined) await cluster.settle(runRuleText(cluster.node(name), rule));
  };
  for (const name of names) await startNode(name);
  await cluster.pass(7000);
  const report = (name: string, node = 'n1') => fleet.connect(node, name).publish('report', { t: 1 });
  const reader = () => cluster.node(names.at(-1) ?? '');
  await cluster.settle(reader().devices.put('p/new'));
  for (const name of ['p/child', 'quiet/a', 'brief/a', 'timed/a']) report(name);
  const [left, cut, bye, sleeper] = [report('p/left'), report('p/cut'), report('p/bye'), report('timed/b')];
  const [lost, , carrier] = [report('p/lost'), report('p/kicked'), report('p/orphan')];
  await cluster.pass(500);
  await cluster.settle(reader().devices.kick('p/kicked'));
  lost.close('lost');
  carrier.close('left');
  left.close('left');
  cut.close('silent');
  sleeper.close('left');
  bye.publish('event/bye', 0);
  await cluster.pass(4500);
  const list = async (): Promise<Record<string, string>> => {
    const { devices } = await cluster.settle(reader().devices.list());
    return Object.fromEntries(devices.map(({ device, state, reason = '' }) => [device, `${state} ${reason}`.trim()]));
  };
  const restart = async (how: 'stop' | 'kill', pauseMs: number): Promise<void> => {
    if (how === 'stop') await cluster.settle(cluster.stop('n1'));
    else cluster.kill('n1', 'reset');
    await cluster.pass(pauseMs);
    await startNode('n1');
    await cluster.pass(10_000);
  };
  return { cluster, report, reader, list, restart };
}

const lasting = {
  'brief/a': 'silent silent',
  'p/bye': 'offline reported',
  'p/cut': 'silent silent',
  'p/carrier': 'offline left',
  'p/kicked': 'offline kicked',
  'p/left': 'offline left',
  'p/lost': 'offline lost',
  'p/orphan': 'offline parent-offline',
  'p/new': 'unknown',
  'timed/a': 'online',
  'timed/b': 'online',
};

for (const how of ['stop', 'kill'] as const) {
  describe(`the states of devices after a ${how} of their node`, () => {
    for (const names of [['n1'], ['n1', 'n2', 'n3']]) {
      it(`are unchanged, unless they depended on a connection (${names.length} nodes) @slow`, async () => {
        const { cluster, list, restart } = await start(names);
        assert.deepEqual(await list(), {
          ...lasting,
          'p/child': 'online',
          'p/connected': 'online',
          'quiet/a': 'silent',
        });
        await restart(how, 10_000);
        const gone = how === 'stop' ? 'offline stopping' : 'offline node-lost';
        const after = { ...lasting, 'p/child': gone, 'p/connected': gone, 'quiet/a': gone };
        assert.deepEqual(await list(), after);
        await cluster.pass(65_000);
        assert.deepEqual(await list(), after);
        // A single node adds its downtime, and after a crash also the time since its last save.
        const downMs = names.length > 1 ? 0 : { stop: 12_000, kill: 22_000 }[how];
        await cluster.pass((how === 'stop' ? 12_000 : 37_000) + downMs);
        assert.deepEqual(await list(), { ...after, 'timed/a': 'silent silent', 'timed/b': 'silent silent' });
      });
    }

    it('do not change for a device with onlineFor, which counts from its last message @slow', async () => {
      const { cluster, report, reader, restart } = await start(['n1', 'n2', 'n3']);
      const seen = watchStates(reader(), { devices: ['timed/b'] });
      const events = watchTopics(reader(), '/device/timed/b/online', '/device/timed/b/offline');
      await cluster.pass(80_000);
      report('timed/b');
      await cluster.pass(2000);
      await restart(how, 5000);
      await cluster.pass(75_000);
      assert.deepEqual([seen, events], [['timed/b online'], []]);
      await cluster.pass(40_000);
      assert.deepEqual(seen, ['timed/b online', 'timed/b silent silent']);
      assert.deepEqual(
        events.map(({ reason }) => reason),
        ['silent'],
      );
    });

    it('keep their remaining online time through two long outages, and then become silent', async () => {
      const { cluster, list, reader, restart } = await start(['n1']);
      const nowMs = cluster.simulator.wallMs();
      await restart(how, 2 * onlineForMs);
      await restart(how, 2 * onlineForMs);
      // The node runs for 10 s at the end of each restart.
      const downMs = cluster.simulator.wallMs() - nowMs - 20_000;
      await cluster.pass(65_000);
      assert.equal((await list())['timed/a'], 'online');
      await cluster.pass(how === 'stop' ? 15_000 : 55_000);
      assert.equal((await list())['timed/a'], 'silent silent');
      const { devices } = await cluster.settle(reader().devices.list({ product: 'timed' }));
      const afterMs = (devices[0]?.sinceMs ?? 0) - nowMs - downMs;
      // Each crash loses up to 10 s of uptime.
      const latestMs = how === 'stop' ? onlineForMs : 1.25 * onlineForMs + 20_000;
      assert.ok(afterMs > 0.9 * onlineForMs && afterMs <= latestMs, `silent after ${afterMs} ms of uptime`);
    });

    for (const [from, alarm] of [
      ['/device/p/{device}/message/**', 'silent: 60s'],
      ['/device-state/p/{device}', 'raise: value.state == "offline", for: 60s'],
    ]) {
      it(`raise { ${alarm} } after a long outage only for a device that stays away @slow`, async () => {
        const { cluster, report, reader, restart } = await start(
          ['n1'],
          `name: r\nfrom: ${from}\neach: device\nalarm: { ${alarm} }`,
        );
        const listAlarms = async (): Promise<string[]> => {
          const { alarms } = await cluster.settle(clusterAlarms(reader()).list());
          return alarms.map(({ key }) => key).filter((key) => ['left', 'lost'].includes(key));
        };
        await restart(how, 600_000);
        await cluster.pass(35_000);
        assert.deepEqual(await listAlarms(), []);
        report('p/left');
        await cluster.pass(25_000);
        assert.deepEqual(await listAlarms(), ['lost']);
      });
    }

    for (const returns of [true, false]) {
      it(`raise ${returns ? 'no alarm if they return' : 'an alarm if they are not back'} within 30 s @slow`, async () => {
        const rule =
          'name: r\nfrom: /device-state/p/{device}\neach: device\nalarm: { raise: value.state == "offline" }';
        const { cluster, report, reader, restart } = await start(['n1'], rule);
        const listAlarms = async (): Promise<string[]> => {
          const { alarms } = await cluster.settle(clusterAlarms(reader()).list());
          return alarms.map(({ key }) => key).filter((key) => ['child', 'connected', 'orphan'].includes(key));
        };
        await restart(how, 1000);
        assert.deepEqual(await listAlarms(), ['orphan']);
        if (returns) report('p/child');
        await cluster.pass(25_000);
        assert.deepEqual(await listAlarms(), returns ? ['orphan'] : ['child', 'connected', 'orphan']);
      });
    }
  });
}

describe('a device with onlineFor, while its node is cut off', () => {
  for (const [where, node] of [
    ['stays', 'n1'],
    ['moves', 'n2'],
  ] as const) {
    it(`stays online throughout, and ends up on the node of its last message (it ${where}) @slow`, async () => {
      const { cluster, report, reader } = await start(['n1', 'n2', 'n3']);
      const names = Array.from({ length: 12 }, (_, index) => `timed/d${index}`);
      const first = names.map((name) => report(name));
      await cluster.pass(2000);
      const seen = watchStates(reader(), { devices: names });
      await cluster.pass(1000);
      cluster.network.faults.partition(['n1'], ['n2', 'n3']);
      await cluster.pass(30_000);
      const last = where === 'stays' ? first : names.map((name) => report(name, node));
      await cluster.pass(2000);
      cluster.network.faults.heal();
      await cluster.pass(50_000);
      const { devices } = await cluster.settle(reader().devices.list({ devices: names }));
      assert.deepEqual(
        devices.map((one) => `${one.state} ${one.node}`),
        names.map(() => `online ${node}`),
      );
      assert.deepEqual(
        last.filter(({ end }) => end !== undefined),
        [],
      );
      assert.deepEqual(
        seen.filter((line) => !line.endsWith(' online')),
        [],
      );
    });
  }
});
