import assert from 'node:assert/strict';
import { createTimedProtocol, type SimDevice, SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { clusterAlarms } from '../../../../src/features/rules/cluster/cluster-alarms.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';

const hourMs = 3_600_000;

async function startPlant(names: readonly string[], each = 'device') {
  const text = `name: r\nfrom: /device/boiler/{device}/message/property/report\neach: ${each}\nalarm: { raise: value.properties.t > 80 }`;
  const rules = new SimRules(1, names, { rules: (clock) => yamlToRules(text, clock), node: { data: '/data' } });
  const { cluster } = rules;
  const fleet = new SimFleet(cluster, createTimedProtocol());
  const start = async (...missing: readonly string[]): Promise<void> => {
    await rules.start(...missing);
    await cluster.settle(Promise.all(missing.map((name) => fleet.open(cluster.node(name)))));
    await rules.awaitStable();
    await cluster.pass(2000);
  };
  /** Gives the latest value and the number of alarms after the report. With `lagMs` it has a time. */
  const send = async (device: SimDevice, properties: object, lagMs?: number): Promise<unknown[]> => {
    const time = lagMs === undefined ? {} : { ts: Math.floor(cluster.simulator.wallMs()) - lagMs };
    assert.ok(await cluster.settle(device.report({ ...properties, ...time })));
    await cluster.pass(3000);
    const { total } = await cluster.settle(clusterAlarms(device.node).list());
    return [(await cluster.settle(device.node.devices.read('boiler/k'))).properties['t'], total];
  };
  const setClock = (name: string, offsetMs: number): void => cluster.network.machine(name).loop.setWallClock(offsetMs);
  await start(...names);
  return { cluster, start, send, setClock, connect: (name: string) => fleet.connect(name, 'boiler/k') };
}

describe('a fresh report is not treated as late', () => {
  it('after the clock of its device was ahead', async () => {
    const { send, connect } = await startPlant(['a']);
    await send(connect('a'), { t: 20 }, -50_000);
    const device = connect('a');
    assert.deepEqual(await send(device, { t: 95 }, 0), [95, 1]);
    assert.deepEqual(await send(device, { t: 20 }, 10_000), [95, 1]);
  });

  it('after the clock of its device was reset to 1970', async () => {
    const { cluster, send, connect } = await startPlant(['a']);
    const device = connect('a');
    await send(device, { t: 20 }, 0);
    assert.deepEqual(await send(device, { t: 95 }, Math.floor(cluster.simulator.wallMs()) - 5000), [95, 1]);
    assert.deepEqual(await send(device, { t: 21 }, 0), [21, 0]);
  });

  for (const [name, firstLagMs] of [
    ['after the clock of its device has gone back by an hour', 0],
    ['if its clock is an hour behind, and an earlier report had no time', undefined],
  ] as const) {
    it(`${name}, from the third one on`, async () => {
      const { cluster, send, connect } = await startPlant(['a']);
      const device = connect('a');
      await send(device, { t: 20 }, firstLagMs);
      const seen = [];
      for (const t of [91, 92, 93]) {
        seen.push(await send(device, { t }, hourMs));
        await cluster.pass(30_000);
      }
      seen.push(await send(connect('a'), { t: 21 }, hourMs));
      assert.deepEqual(seen.map(String), ['20,0', '20,0', '93,1', '21,0']);
    });
  }

  it('if the latest values are those of another key of its device', async () => {
    const { send, connect } = await startPlant(['a'], 'device + value.properties.channel');
    const device = connect('a');
    await send(device, { channel: 'x', t: 20 }, 0);
    assert.deepEqual(await send(device, { channel: 'y', t: 95 }, 10_000), [20, 1]);
  });

  it('at a node that has just started with a slow clock', async () => {
    const { cluster, start, send, setClock, connect } = await startPlant(['a', 'b']);
    await cluster.settle(cluster.stop('b'));
    const device = connect('a');
    await send(device, { t: 20 });
    device.close('left');
    setClock('b', -hourMs);
    await start('b');
    assert.deepEqual(await send(connect('b'), { t: 95 }), [95, 1]);
  });

  for (const [first, next, alarms] of [
    [20, 95, 1],
    [95, 20, 0],
  ] as const) {
    it(`with ${next} degrees, after a restart of the only node, whose clock was ahead`, async () => {
      const { cluster, start, send, setClock, connect } = await startPlant(['a']);
      setClock('a', hourMs);
      await send(connect('a'), { t: first });
      await cluster.settle(cluster.stop('a'));
      setClock('a', 0);
      await start('a');
      assert.deepEqual(await send(connect('a'), { t: next }), [next, alarms]);
    });
  }
});
