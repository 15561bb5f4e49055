import assert from 'node:assert/strict';
import { once } from 'node:events';
import { type AddressInfo, createServer, type Socket } from 'node:net';
import { generate, type Packet, parser } from 'mqtt-packet';
import { untilReplicated } from '../../bench/fleet/storm/collector.ts';
import { toLoginRate } from '../../bench/fleet/storm/measure-phase.ts';
import { countLost } from '../../bench/fleet/storm/run-storm.ts';
import { StormFleet } from '../../bench/fleet/storm/storm-fleet.ts';
import { hasStormFlag, parseStormOptions } from '../../bench/fleet/storm/storm-options.ts';
import { until } from '../../bench/harness/clock.ts';
import { type DeviceSetup, type Ending, RoamingDevice } from '../../bench/plant/roaming-device.ts';

type Answer = (packet: Packet, socket: Socket) => unknown;

/** A broker that keeps no session and acknowledges no report. */
const admit: Answer = ({ cmd, messageId = 0 }, socket) => {
  if (cmd === 'connect') socket.write(generate({ cmd: 'connack', returnCode: 0, sessionPresent: false }));
  if (cmd === 'subscribe') socket.write(generate({ cmd: 'suback', messageId, granted: [1] }));
};
const dropAtReport: Answer = (packet, socket) => (packet.cmd === 'publish' ? socket.end() : admit(packet, socket));

describe('the reconnect storms of the bench', () => {
  it('ignore the flags of the other parts', () => {
    assert.equal(hasStormFlag(['500', '--reports', '--updates', '--partitions=2', '--json', '--smoke']), false);
    assert.equal(hasStormFlag(['--limit=5']), true);
  });

  it('add the phases that the chosen ones need', () => {
    const chosen = ['blackout', 'back', 'drain,kill'].map((text) =>
      parseStormOptions(['--phases', text]).phases.join(),
    );
    assert.deepEqual(chosen, ['connect,blackout', 'connect,kill,back', 'connect,kill,back,drain']);
  });

  it('refuse wrong values', () => {
    assert.throws(() => parseStormOptions(['--systems', 'nast']), /--systems takes/);
    assert.throws(() => parseStormOptions(['--limit', '2m']), /--limit must be/);
    assert.throws(() => parseStormOptions(['--linger', '5ms']), /--linger must be/);
    assert.throws(() => parseStormOptions(['5', '--phases', 'kill', 'drain']), /with commas/);
  });

  it('exclude stragglers from the login rate', () => {
    assert.equal(toLoginRate([200, 300, 400, 500, 600, 700, 800, 900, 1000, 60_000], 100), 10);
    assert.equal(toLoginRate([], 100), 0);
  });

  it('let neither a duplicate nor an unacknowledged report make up for a lost one', async () => {
    assert.equal(await countLost([0, 1, 3], () => Promise.resolve([0, 0, 2, 3]), 0), 1);
  });

  it('accept only three replicas that have every report', async () => {
    await untilReplicated(() => Promise.resolve([7, 7, 7]), 0);
    for (const positions of [[7], [7, 7], [7, 7, 6], [7, 7, Number.NaN]]) {
      await assert.rejects(
        untilReplicated(() => Promise.resolve(positions), 0),
        /three complete replicas/,
      );
    }
  });
});

describe('a device of a reconnect storm', () => {
  const ends: (() => unknown)[] = [];
  afterEach(() => {
    for (const end of ends.splice(0)) end();
  });

  async function listen(answer: Answer): Promise<number> {
    const server = createServer((socket) => {
      const packets = parser().on('packet', (packet: Packet) => answer(packet, socket));
      socket.on('data', (bytes: Buffer) => packets.parse(bytes)).on('error', () => socket.destroy());
    });
    ends.push(() => server.close());
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return (server.address() as AddressInfo).port;
  }

  async function failTwice(answer: Answer, timeouts: Partial<DeviceSetup['timeouts']> = {}): Promise<[string, number]> {
    const endings: Ending[] = [];
    const device: RoamingDevice = new RoamingDevice(0, {
      ports: [await listen(answer)],
      hasOwnAddress: false,
      subscribes: true,
      isPersistent: true,
      retryMs: [1, 1],
      timeouts: { connectMs: 60_000, ackMs: 60_000, ...timeouts },
      onReady: () => device.report(0),
      onClosed: (_device, ending) => {
        if (endings.push(ending) === 2) device.stop();
      },
    });
    ends.push(() => device.stop());
    device.roam(0);
    await until('two attempts', () => endings.length === 2);
    return [[...new Set(endings)].join(), device.lostSessions];
  }

  it('retries after a timeout or a refusal, and counts them separately', async () => {
    assert.deepEqual(await failTwice(() => undefined, { connectMs: 5 }), ['connectTimeouts', 0]);
    assert.equal((await failTwice(admit, { ackMs: 5 }))[0], 'ackTimeouts');
    assert.deepEqual(await failTwice((_packet, socket) => socket.end()), ['refused', 0]);
  });

  it('notices that its session is lost', async () => {
    assert.deepEqual(await failTwice(dropAtReport), ['dropped', 1]);
  });

  it('counts as dropped only if the server was healthy', async function () {
    // Only Linux has more than one loopback address by default.
    if (process.platform !== 'linux') this.skip();
    const port = await listen(dropAtReport);
    for (const healthySinceMs of [0, Infinity]) {
      const fleet = new StormFleet(1, [port], [{ healthySinceMs }]);
      ends.push(() => fleet.stop());
      const { loginsMs, endings } = fleet.beginTally();
      fleet.start(1);
      await until('the drop', () => loginsMs.length > 0 && fleet.sample().awayCount === 1);
      assert.equal(endings.dropped > 0, healthySinceMs === 0);
      assert.deepEqual(fleet.listAcknowledged(), []);
    }
  });
});
