import assert from 'node:assert/strict';
import { ClusterError } from '../../../src/base/errors.ts';
import type { BridgeEnd, BridgeMessage } from '../../../src/features/bridges/api/bridge.ts';
import { healthOf } from '../../../src/host/node-health.ts';
import { BridgeLab } from './bridge-lab.ts';

type Judge = (message: BridgeMessage, host: string) => boolean;

/** A bridge to servers that take a whole batch or nothing, as a database does, and do not say which message is bad. */
async function open(isBad: Judge, fields: Record<string, unknown> = {}) {
  const lab = await new BridgeLab().open();
  const server = { isBad, stored: [] as unknown[], requests: 0 };
  const end: BridgeEnd = {
    configure: () => ({
      connect: ({ hosts }) =>
        Promise.resolve({
          send: (batch) => {
            server.requests += 1;
            const fails = batch.some((message) => server.isBad(message, hosts[0]?.host ?? ''));
            if (!fails) server.stored.push(...batch.map(({ value }) => value));
            return Promise.resolve(
              fails ? batch.map((_, index) => ({ index, kind: 'unclear', reason: 'no rows' })) : [],
            );
          },
          close: () => Promise.resolve(),
        }),
    }),
  };
  lab.node.bridges.defineEnd('own', end);
  await lab.apply({ server: 'own://t0', backup_server: [], ...fields });
  await lab.cluster.pass(6000);
  const counts = async (): Promise<number[]> => {
    const { delivered, waiting, dropped } = (await lab.info()).counters;
    return [delivered, waiting, Object.values(dropped).reduce((sum, count) => sum + count)];
  };
  return { lab, server, counts };
}

function assertOrder(stored: readonly unknown[], expected: readonly number[], keys: number): void {
  const byKey = (values: readonly unknown[]): number[] =>
    values.map(Number).toSorted((left, right) => (left % keys) - (right % keys));
  assert.deepEqual(byKey(stored), byKey(expected));
}

describe('a batch that fails without a clear reason @slow', function () {
  this.timeout(120_000);

  for (const bad of [[1], [500], [2, 3, 12, 700]]) {
    it(`loses only its bad messages, and stores the others once and in order: ${bad.join(', ')}`, async () => {
      const { lab, server, counts } = await open(({ value }) => bad.includes(Number(value)));
      for (let round = 0; round < 5; round += 1) {
        lab.publish(round === 0 ? 1000 : 10, 10);
        await lab.cluster.pass(1000);
      }
      assert.deepEqual(await counts(), [1040 - bad.length, 0, bad.length]);
      const good = lab.published.filter((value) => !bad.includes(value));
      assertOrder(server.stored, good, 10);
      assert.match((await lab.deadReasons()).join(), /^refused: no rows/);
    });
  }

  it('lets another device overtake a single bad message within 5 s, whenever it arrives', async () => {
    for (const pauseMs of [100, 8000, 40_000]) {
      const { lab, server, counts } = await open(({ value }) => value === 1);
      lab.publish(1, 2);
      await lab.cluster.pass(pauseMs);
      lab.publish(1, 2);
      assert.ok((await lab.time(() => server.stored.length === 1)) < 5000);
      await lab.cluster.pass(5000);
      assert.deepEqual(await counts(), [1, 0, 1]);
    }
  });

  for (const [pauseMs, firstMaxMs] of [
    [100, 2000],
    // The bridge takes the server for broken by now, so one pause between two connections may come first.
    [40_000, 11_000],
  ] as const) {
    it(`does not block a device that starts ${pauseMs} ms after 200 others have sent one bad message each`, async () => {
      const { lab, server, counts } = await open(({ key }) => key !== '/plant/good');
      lab.publish(200, 200);
      await lab.cluster.pass(pauseMs);
      for (let value = 0; value < 5; value += 1) {
        lab.node.bus.publish('/plant/good', value);
        const waitMs = await lab.time(() => server.stored.length > value);
        assert.ok(waitMs < (value === 0 ? firstMaxMs : 1000), `message ${value} has waited ${waitMs} ms`);
        await lab.cluster.pass(1000);
      }
      assert.deepEqual(await counts(), [5, 0, 200]);
    });
  }

  it('backs off from a server that starts to refuse the messages of many devices, and drops none', async () => {
    const { lab, server, counts } = await open(({ value }) => Number(value) > 10);
    for (let round = 0; round < 60; round += 1) {
      lab.publish(10, 500);
      await lab.cluster.pass(1000);
    }
    assert.ok(server.requests < 300, String(server.requests));
    assert.deepEqual(await counts(), [10, 590, 0]);
  });

  it('keeps up with a device whose messages are all bad', async () => {
    const { lab, counts } = await open(({ key }) => key === '/plant/0');
    for (let round = 0; round < 50; round += 1) {
      lab.publish(4, 2);
      await lab.cluster.pass(100);
    }
    assert.deepEqual(await counts(), [100, 0, 100]);
  });

  it("dead-letters nothing while the server refuses everything, and shows the server's error", async () => {
    const { lab, server, counts } = await open(() => true);
    lab.publish(1000, 20);
    for (let round = 0; round < 8; round += 1) {
      await lab.cluster.pass(7000);
      assert.match((await lab.info()).parts[0]?.servers[0]?.error ?? '', /no rows/);
    }
    assert.ok(server.requests < 300, String(server.requests));
    assert.match(healthOf(lab.node).listRaisedWarnings()[0]?.message ?? '', /cannot write: no rows/);
    server.isBad = () => false;
    await lab.cluster.pass(45_000);
    assert.deepEqual(await counts(), [1000, 0, 0]);
    assertOrder(server.stored, lab.published, 20);
    assert.equal((await lab.info()).parts[0]?.servers[0]?.error, undefined);
    assert.deepEqual(healthOf(lab.node).listRaisedWarnings(), []);
  });

  it('does not blame the messages of one forward because those of another succeed', async () => {
    const forwards = ['/plant/0', '/plant/1'];
    const { lab, counts } = await open(({ route }) => route === 0, { forwards });
    for (let round = 0; round < 10; round += 1) {
      lab.publish(2, 2);
      await lab.cluster.pass(5000);
    }
    assert.deepEqual(await counts(), [10, 10, 0]);
  });

  it('fails over to the backup server if all messages fail', async () => {
    const { lab, server } = await open((_, host) => host === 't0', { backup_server: 'own://t1' });
    lab.publish(100, 3);
    assert.ok((await lab.time(() => server.stored.length === 100)) < 5000);
  });

  it('waits for the retry delay that the server has requested', async () => {
    const { lab, server } = await open(() => {
      throw new ClusterError('unavailable', 'busy', { details: { retryAfterMs: 20_000 } });
    });
    lab.publish(1);
    await lab.cluster.pass(19_000);
    assert.equal(server.requests, 1);
    server.isBad = () => false;
    assert.ok((await lab.time(() => server.stored.length === 1)) < 2000);
  });

  it('keeps the order of a single device, until its first message is skipped', async () => {
    const { lab, server, counts } = await open(({ value }) => value === 1);
    const skip = (): Promise<number> => lab.cluster.settle(lab.node.bridges.skip('up'));
    assert.equal(await skip(), 0);
    lab.publish(3);
    await lab.cluster.pass(20_000);
    assert.deepEqual(await counts(), [0, 3, 0]);
    assert.equal(await skip(), 1);
    await lab.cluster.pass(5000);
    assert.deepEqual(
      [server.stored, await counts()],
      [
        [2, 3],
        [2, 0, 1],
      ],
    );
    assert.match((await lab.deadReasons()).join(), /skipped/);
  });
});
