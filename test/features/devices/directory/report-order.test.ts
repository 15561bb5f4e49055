import assert from 'node:assert/strict';
import { createOrder, isOlder, type ReportOrder } from '../../../../src/features/devices/api/machine/report-order.ts';
import { createTimedProtocol, SimFleet } from '../../../testing/scenarios/devices/sim-fleet.ts';
import { SimCluster, withReplication } from '../../../../src/testing/sim-cluster.ts';
import { FakeClient } from '../fake-client.ts';

const hourMs = 3_600_000;
const nowMs = Date.UTC(2026, 0, 5) + 500;

describe('the order of reports', () => {
  const cases: readonly (readonly [string, ReportOrder, ReportOrder])[] = [
    ['the time of the device', [2, 1, nowMs, nowMs - 9], [1, 1, nowMs, nowMs - 8]],
    ['the connection for equal times', [1, 9, nowMs, nowMs], [2, 1, nowMs, nowMs]],
    ['the connection, whatever the clocks say', [1, 9, nowMs + hourMs], [2, 1, nowMs]],
    ['the arrival, whatever the clock says', [1, 1, nowMs + hourMs], [1, 2, nowMs]],
    ['the time of a backlog behind a report without one', [1, 2, nowMs, nowMs - hourMs], [1, 1, nowMs]],
    ['the arrival if the clock of the node has gone back', [1, 1, nowMs + hourMs], [1, 2, nowMs, nowMs]],
    [
      'the arrival if the clock of the device was ahead',
      createOrder(1, 1, nowMs, nowMs + hourMs),
      [1, 2, nowMs, nowMs],
    ],
  ];
  for (const [name, older, newer] of cases) {
    it(`follows ${name}`, () => assert.deepEqual([isOlder(older, newer), isOlder(newer, older)], [true, false]));
  }
});

describe('the latest values of a device', () => {
  const names = ['a', 'b', 'c'];

  async function start() {
    const cluster = new SimCluster(1, names);
    const fleet = new SimFleet(cluster, createTimedProtocol());
    await cluster.settle(Promise.all(names.map((name) => fleet.start(name, withReplication(names)))));
    await cluster.pass(3000);
    const read = async (): Promise<unknown> => {
      await cluster.pass(3000);
      return (await cluster.settle(cluster.node('c').devices.read('p/d'))).properties['t'];
    };
    return { cluster, fleet, read };
  }

  for (const offsetMs of [hourMs, -hourMs]) {
    it(`follow its reports while the clock of its node is wrong by ${offsetMs} ms, and afterwards`, async () => {
      const { cluster, fleet, read } = await start();
      const device = fleet.connect('a', 'p/d');
      for (const [t, clockMs] of [0, offsetMs, 0].entries()) {
        cluster.network.machine('a').loop.setWallClock(clockMs);
        await cluster.settle(device.report({ t }));
        assert.equal(await read(), t);
      }
    });
  }

  it('stay when a transport with message ids repeats an earlier report', async () => {
    const { cluster, fleet, read } = await start();
    const client = new FakeClient('p/d');
    fleet.accept('a', client);
    for (const t of [1, 2, 1]) {
      client.say('p/d/report', { t }, { qos: 2, id: `m${t}` });
      await cluster.settle(client.outcome);
    }
    assert.equal(await read(), 2);
  });

  it('follow it to a node that missed its connection to a node whose clock was ahead', async () => {
    const { cluster, fleet, read } = await start();
    await cluster.settle(cluster.stop('b'));
    cluster.network.machine('a').loop.setWallClock(hourMs);
    const device = fleet.connect('a', 'p/d');
    await cluster.settle(device.report({ t: 1 }));
    device.close('left');
    cluster.network.machine('a').loop.setWallClock(0);
    await cluster.pass(3000);
    await cluster.settle(fleet.start('b', withReplication(names)));
    await cluster.pass(5000);
    await cluster.settle(fleet.connect('b', 'p/d').report({ t: 2 }));
    assert.equal(await read(), 2);
  });

  it('stay as they are if a report is refused', async () => {
    const { cluster, fleet, read } = await start();
    await cluster.settle(cluster.node('a').streams.define('all', { topics: ['/device/*/*/message/**'] }));
    const device = fleet.connect('a', 'p/d');
    assert.equal(await cluster.settle(device.report({ t: 1 })), true);
    await cluster.pass(3000);
    cluster.network.faults.isolate('a');
    await cluster.pass(15_000);
    assert.equal(await cluster.settle(device.report({ t: 2 })), false);
    cluster.network.faults.heal();
    await cluster.pass(20_000);
    assert.equal(await read(), 1);
  });
});
