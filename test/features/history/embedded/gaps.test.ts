import assert from 'node:assert/strict';
import { createMqttGateway } from '../../../../src/features/broker/mqtt-gateway.ts';
import { neverCancelled } from '../../../testing/scenarios/history/sim-history.ts';
import { healthyDisk } from '../../../../src/testing/sim-disk.ts';
import { TenantSite } from '../../../cluster/access/tenant-site.ts';
import { allTimes, LoneHistory } from './lone-history.ts';

/** A history that got a report at 12:01, and has missed one at 12:02, when its disk became full. It is 12:03 now. */
async function missReport(isCompacted = false): Promise<LoneHistory> {
  const history = await new LoneHistory().start();
  const report = async (): Promise<void> => {
    void history.node.bus.publish('/device/pump/1/message/property/report', { properties: { n: 1 } });
    await history.cluster.pass(60_000);
  };
  await history.cluster.pass(60_000);
  await report();
  if (isCompacted) await history.compact();
  const disk = history.cluster.disk('a');
  disk.faults.totalBytes = disk.names.usedBytes;
  await report();
  assert.equal((await history.points(['pump/1'])).length, 1);
  return history;
}

function makeSpace(history: LoneHistory): void {
  history.cluster.disk('a').faults.totalBytes = healthyDisk().totalBytes;
}

/** The minutes of the notes about missing reports, with `held` if no acknowledged one is among them. */
async function gapsOf(history: LoneHistory): Promise<readonly string[]> {
  const notes = await history.notes();
  return notes.map((note) =>
    note
      .replace(/^from \S+T(\S{5})\S+ to \S+T(\S{5})\S+/, '$1-$2')
      .replace(/ reports may be missing.*/, '')
      .replace(/the history did not record: .* but no acknowledged report.*/, 'held'),
  );
}

describe('an embedded history on a full disk', () => {
  it('reports immediately that it is not recording, and later when the gap ended', async () => {
    const history = await missReport();
    assert.deepEqual(await gapsOf(history), ['12:02-12:03']);
    const { completeUntilMs } = await history.cluster.settle(history.store.catchUp(allTimes, neverCancelled));
    assert.match(new Date(completeUntilMs).toISOString(), /T12:02/);
    assert.deepEqual(await history.notes({ fromMs: 0, toMs: history.todayMs }), []);
    makeSpace(history);
    await history.cluster.pass(120_000);
    assert.deepEqual(await gapsOf(history), ['12:02-12:03 held']);
  });

  for (const isCompacted of [false, true]) {
    it(`reports the gap after a kill, with ${isCompacted ? 'an empty inbox' : 'records in its inbox'}`, async () => {
      const history = await missReport(isCompacted);
      await history.restart();
      assert.deepEqual(await gapsOf(history), ['12:01-12:03']);
      makeSpace(history);
      await history.cluster.pass(120_000);
      assert.deepEqual(await gapsOf(history), ['12:01-12:03 held']);
    });
  }

  it('keeps a gateway with acknowledge: handled from acknowledging reports @slow', async () => {
    const site = await TenantSite.start();
    const { plant } = site;
    await plant.apply('{ kind: history, name: all }');
    await site.loading(
      createMqttGateway(site.node, { listen: '0.0.0.0:1885', acknowledge: 'handled', insecure: true }).start(),
    );
    await plant.pass(2000);
    const client = await site.connect('root', 'b1', {}, 'a:1885');
    const disk = plant.disk('a');
    for (const n of [1, 2]) {
      const packet = { cmd: 'publish', topic: 'boiler/b1/report', qos: 1, dup: false, retain: false } as const;
      client.send({ ...packet, payload: JSON.stringify({ n }), messageId: n });
      await plant.pass(10_000);
      disk.faults.totalBytes = disk.names.usedBytes;
    }
    const acknowledged = client.packets.flatMap((packet) =>
      packet.cmd === 'puback' && (packet.reasonCode ?? 0) < 0x80 ? [packet.messageId] : [],
    );
    assert.deepEqual(acknowledged, [1]);
  });

  it('reports the gap if it stops right after space is freed', async () => {
    const history = await missReport();
    makeSpace(history);
    await history.cluster.settle(history.cluster.stop('a'));
    await history.start();
    // If the disk does not take the time of the stop, the gap begins with the last record.
    assert.match((await gapsOf(history)).join(), /^12:0[12]-12:03 held$/);
  });
});
