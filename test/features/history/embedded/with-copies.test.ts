import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { healthyDisk } from '../../../../src/testing/sim-disk.ts';
import { TenantSite } from '../../../cluster/access/tenant-site.ts';
import { Plant } from '../../../state/resources/plant.ts';

const nodes = ['a', 'b', 'c'];
const rounds = 60;

describe('an embedded history with replication', () => {
  it('stores each acknowledged MQTT report once if its leader is lost while they arrive @slow', async () => {
    const site = await TenantSite.start({ copies: 2 }, nodes.slice(1));
    const { plant } = site;
    assert.equal((await site.apply('root', '{ kind: history, name: all }')).status, 200);
    await plant.pass(8000);
    const inbox = await plant.settle(site.node.streams.open('history.all.inbox'));
    const leader = must((await plant.settle(inbox.info())).home, 'a leader of the inbox');
    const devices = [];
    for (const node of nodes) devices.push({ node, client: await site.connect('root', node, {}, `${node}:1883`) });
    const timeMs = plant.simulator.wallMs();
    for (let n = 1; n <= rounds; n += 1) {
      const payload = JSON.stringify({ n });
      for (const { node, client } of devices) {
        const topic = `boiler/${node}/report`;
        client.send({ cmd: 'publish', topic, payload, qos: 1, messageId: n, dup: false, retain: false });
      }
      // At the loss some reports are on their way. Those that wait behind them arrive in one millisecond.
      await plant.pass(n <= rounds / 2 ? 2 : 1000);
      if (n === rounds / 2) plant.kill(leader, 'silent');
    }
    const { history } = plant.node(must(plant.running[0], 'another node'));
    const { items, notes = [] } = await site.loading(history.points({ from: timeMs, to: timeMs + 3_600_000 }));
    for (const { node, client } of devices) {
      const acknowledged = client.packets.flatMap((packet) =>
        packet.cmd === 'puback' && (packet.reasonCode ?? 0) < 0x80 ? [packet.messageId] : [],
      );
      const own = items.filter(({ device }) => device === `boiler/${node}`);
      const stored = own.map(({ properties }) => Number(properties['n']));
      assert.ok(acknowledged.length > (node === leader ? 0 : rounds / 2), `${node} got ${acknowledged.length}`);
      assert.deepEqual(
        stored.filter((n) => acknowledged.includes(n)),
        acknowledged,
      );
    }
    assert.match(notes.join(), /but no acknowledged report, unless the nodes were restored from a backup/);
    assert.doesNotMatch(notes.join(), /was lost|reports may be missing/);
  });

  it('withholds the acknowledgement while all disks are full, and loses and duplicates nothing @slow', async () => {
    const site = await TenantSite.start({ copies: 3 }, nodes.slice(1));
    const { plant } = site;
    assert.equal((await site.apply('root', '{ kind: history, name: all }')).status, 200);
    await plant.pass(8000);
    const startMs = plant.simulator.wallMs();
    let client = await site.connect('root', 'b1', {}, 'b:1883');
    const report = async (n: number, waitMs = 1000): Promise<boolean> => {
      const payload = JSON.stringify({ n });
      client.send({
        cmd: 'publish',
        topic: 'boiler/b1/report',
        payload,
        qos: 1,
        messageId: n,
        dup: false,
        retain: false,
      });
      await plant.pass(waitMs);
      return client.packets.some(
        (packet) => packet.cmd === 'puback' && packet.messageId === n && (packet.reasonCode ?? 0) < 0x80,
      );
    };
    const { history } = site.node;
    const listStored = async (): Promise<unknown[]> => {
      const { items } = await site.loading(history.points({ from: startMs, to: startMs + 3_600_000 }));
      return items.map(({ properties }) => properties['n']);
    };
    assert.ok(await report(1));
    await site.loading(history.compact());
    assert.ok(await report(2));
    const disks = plant.running.map((name) => plant.disk(name));
    for (const disk of disks) disk.faults.totalBytes = disk.names.usedBytes;
    const compacting = assert.rejects(history.compact());
    assert.equal(await report(3, 25_000), false);
    for (const disk of disks) disk.faults.totalBytes = healthyDisk().totalBytes;
    await plant.settle(compacting);
    await plant.pass(15_000);
    client = await site.connect('root', 'b1', {}, 'b:1883');
    assert.ok(await report(4));
    assert.deepEqual(await listStored(), [1, 2, 4]);
    await site.loading(history.compact());
    assert.deepEqual(await listStored(), [1, 2, 4]);
  });

  it('reports what is missing when no node is left for a second replica @slow', async () => {
    const plant = new Plant(1, ['a', 'b']);
    for (const name of ['a', 'b']) await plant.add(name, { data: 'data', copies: 2 });
    await plant.apply('{ kind: history, name: all }');
    await plant.pass(8000);
    const inbox = await plant.settle(plant.node('a').streams.open('history.all.inbox'));
    const [leader, other] = (await plant.settle(inbox.info())).home === 'a' ? ['a', 'b'] : ['b', 'a'];
    await plant.settle(plant.stop(leader));
    await plant.pass(5000);
    await assert.rejects(plant.settle(plant.node(other).history.points({}), 30_000), {
      message: /stream history\.all\.(?:inbox|commits) has no in-sync replica on a second node/,
    });
  });
});
