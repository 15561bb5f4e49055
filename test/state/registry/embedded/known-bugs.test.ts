/** Bugs that other stores have shipped. Those of Raft itself are in test/state/registry/machine/raft/known-bugs.test.ts. */
import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { TokenFence } from '../../../../src/index.ts';
import { SimFile } from '../../../../src/testing/sim-file.ts';
import { RegistryLab } from '../../../testing/scenarios/registry/registry-lab.ts';

async function startLab(voters: number, seed = 1, snapshotBytes?: number) {
  const lab = new RegistryLab(seed, voters, snapshotBytes);
  await lab.startAll();
  const client = lab.createClient('c');
  const fill = async (count: number): Promise<void> => {
    for (let index = 0; index < count; index += 1) await lab.settle(client.put(`/k/${index}`, 'value'));
  };
  await lab.settle(client.session());
  return { lab, client, fill, leader: must(lab.leader, 'a leader').status.node };
}

describe('registry/embedded: known bugs', function knownBugs() {
  this.timeout(120_000);

  it('stops a leader whose disk fails, and the others continue', async () => {
    const { lab, fill, leader } = await startLab(3);
    lab.network.machine(leader).disk.faults.syncFailPercent = 100;
    await fill(20);
    await lab.until(() => lab.leader !== undefined && lab.leader.status.node !== leader);
    assert.match(lab.errors[0]?.message ?? '', /no longer votes/);
  });

  for (const voters of [1, 3]) {
    it(`reports the full disks of ${voters} voters, and resumes when they have space`, async () => {
      const { lab, client, fill } = await startLab(voters);
      const setDisks = (totalBytes: number): void => {
        for (const name of lab.firstVoters) lab.network.machine(name).disk.faults.totalBytes = totalBytes;
      };
      await fill(3);
      setDisks(1);
      await lab.settle(Promise.allSettled([client.put('/full', 'value')]));
      await lab.simulator.runAsync(20_000);
      await assert.rejects(lab.settle(client.put('/full', 'value')), /does not vote, because its disk is full/);
      assert.equal(lab.concerns.listRaisedWarnings().length, voters);
      assert.equal(lab.errors.length, voters);
      setDisks(2 ** 40);
      await lab.until(() => lab.isSettled);
      await lab.simulator.runAsync(1000);
      await lab.settle(client.put('/room', 'value'));
      assert.equal(await lab.settle(client.get('/k/2')).then((entry) => entry?.path), '/k/2');
      assert.deepEqual(lab.concerns.listRaisedWarnings(), []);
    });
  }

  it('starts a voter whose disk is nearly full', async () => {
    const { lab } = await startLab(1);
    lab.kill('v0', 'process');
    const { faults, names } = lab.network.machine('v0').disk;
    const filler = new SimFile();
    filler.write(new Uint8Array(2_000_000), 0);
    names.set('filler', filler);
    faults.totalBytes = names.usedBytes + 20_000;
    await lab.settle(lab.start('v0'));
    await lab.until(() => lab.isSettled);
  });

  for (const voters of [1, 3]) {
    it(`resumes without a restart when the failed disks of ${voters} voters work again`, async () => {
      const { lab, client, fill } = await startLab(voters);
      const setDisks = (syncFailPercent: number): void => {
        for (const name of lab.firstVoters) lab.network.machine(name).disk.faults.syncFailPercent = syncFailPercent;
      };
      await fill(3);
      setDisks(100);
      await lab.settle(Promise.allSettled([client.put('/failed', 'value')]));
      await lab.simulator.runAsync(20_000);
      assert.equal(lab.concerns.listRaisedWarnings().length, voters);
      setDisks(0);
      await lab.until(() => lab.isSettled, 10_000);
      await lab.simulator.runAsync(1000);
      await lab.settle(client.put('/works', 'value'));
      assert.equal((await lab.settle(client.get('/k/2')))?.value, 'value');
      assert.deepEqual(lab.concerns.listRaisedWarnings(), []);
    });
  }

  it('hands the leadership over when the disk of the leader hangs', async () => {
    const { lab, fill, leader } = await startLab(3, 1, 2 ** 30);
    lab.network.machine(leader).disk.faults.delayMaxMs = 600_000;
    await fill(1);
    await lab.until(() => lab.leader !== undefined && lab.leader.status.node !== leader, 3000);
    await fill(3);
  });

  it('keeps a leader that was blocked while its disk was a little behind', async () => {
    const { lab, fill, leader } = await startLab(3, 1, 2 ** 30);
    const { machine } = must(lab.leader, 'a leader');
    lab.network.machine(leader).disk.faults.delayMaxMs = 100;
    do {
      await lab.simulator.runAsync(1000);
      await fill(1);
    } while (machine.stored >= machine.commit);
    // The others stand still too, so that they elect nobody.
    for (const name of lab.firstVoters) lab.network.machine(name).loop.stall(2500, 'immediate');
    await lab.simulator.runAsync(5000);
    assert.equal(lab.leader?.status.node, leader);
  });

  for (const seed of [1, 2, 3]) {
    it(`elects a leader although each disk operation takes up to two seconds (seed ${seed})`, async () => {
      const lab = new RegistryLab(seed, 3);
      await lab.settle(Promise.all(lab.firstVoters.map((name) => lab.start(name))));
      for (const name of lab.firstVoters) lab.network.machine(name).disk.faults.delayMaxMs = 2000;
      await lab.until(() => lab.isSettled, 45_000);
    });
  }

  it('bounds the pending writes of a leader whose disk hangs, and lets it rejoin later @slow', async () => {
    const { lab, client, leader } = await startLab(3);
    const { machine } = must(lab.leader, 'a leader');
    const { faults } = lab.network.machine(leader).disk;
    faults.delayMaxMs = 60_000;
    for (let count = 0; count < 200; count += 1) {
      // A write may fail during the election.
      await lab.settle(Promise.allSettled([client.put('/k', 'value')]));
    }
    assert.ok(machine.log.last < 100, `${machine.log.last} entries wait for the disk`);
    faults.delayMaxMs = 2;
    await lab.until(() => lab.isSettled, 70_000);
    await lab.settle(client.put('/k', 'last'));
  });

  it('does not bootstrap a second registry when the first voter of a grown registry is corrupt', async () => {
    const { lab, fill } = await startLab(1);
    for (const name of ['v1', 'v2']) {
      await lab.settle(lab.start(name));
      await lab.settle(lab.createBackend('operator').changeVoters('add', name));
    }
    await fill(3);
    await lab.simulator.runAsync(1500);
    lab.kill('v0', 'process');
    assert.ok(lab.corrupt('v0', 700));
    lab.network.faults.isolate('v0');
    for (const start of ['first start', 'second start']) {
      lab.kill('v0', 'process');
      await lab.settle(lab.start('v0'));
      await lab.simulator.runAsync(3000);
      assert.equal(lab.servers.get('v0')?.status.role, 'standby', start);
    }
    lab.network.faults.heal();
    await lab.until(() => lab.isSettled);
    assert.equal(lab.servers.get('v0')?.voter?.state.store.keys, 3);
  });

  it('applies each entry once after restarts between snapshots', async () => {
    const { lab, fill } = await startLab(3);
    for (let round = 1; round <= 6; round += 1) {
      await fill(7);
      lab.kill('v2', 'power');
      await lab.settle(lab.start('v2'));
      await lab.until(() => lab.isSettled);
      assert.equal(lab.servers.get('v2')?.voter?.state.store.revision, round * 7);
    }
  });

  it('keeps a write when all voters lose power right after acknowledging it @slow', async () => {
    for (let seed = 1; seed <= 12; seed += 1) {
      const { lab, client } = await startLab(seed % 2 === 0 ? 1 : 3, seed);
      for (const name of lab.firstVoters) lab.network.machine(name).disk.faults.delayMaxMs = 40;
      await lab.settle(client.put('/k', 'kept'));
      for (const name of lab.firstVoters) lab.kill(name, 'power');
      await lab.startAll();
      assert.equal(lab.leader?.state.store.get('/k')?.value, 'kept', `seed ${seed}`);
    }
  });

  it('never mistakes corruption for a torn write: the only voter has everything, or refuses to start @slow', async () => {
    let refusals = 0;
    for (let at = 0; ; at += 29) {
      const { lab, fill } = await startLab(1);
      await fill(3);
      await lab.simulator.runAsync(1500);
      lab.kill('v0', 'process');
      if (!lab.corrupt('v0', at)) break;
      const [start] = await Promise.allSettled([lab.startAll()]);
      if (start.status === 'fulfilled') assert.equal(lab.leader?.state.store.keys, 3, `byte ${at}`);
      else {
        assert.match(String(start.reason), /\[damaged\].*log registry-0.*--registry-accept-damage/, `byte ${at}`);
        refusals += 1;
      }
    }
    assert.ok(refusals > 20, `${refusals} refusals`);
  });

  it('continues with the readable data on request, with higher tokens', async () => {
    const { lab, client, fill } = await startLab(1, 1, 1e9);
    await fill(40);
    const old = await lab.settle(client.lock('job'));
    lab.kill('v0', 'process');
    assert.ok(lab.corrupt('v0', 3000));
    await lab.settle(lab.start('v0', true));
    lab.kill('v0', 'power');
    await lab.startAll();
    const next = await lab.settle(client.lock('job'));
    const { length } = await lab.settle(client.children('/k'));
    assert.ok(length > 0 && length < 40 && next.token > old.token && !old.isHeld, `${length} keys`);
  });

  it('does not let a corrupt voter vote until it has rejoined as a new one', async () => {
    const { lab, fill } = await startLab(3);
    lab.kill('v2', 'process');
    await fill(5);
    for (const name of ['v0', 'v1']) lab.kill(name, 'process');
    assert.ok(lab.corrupt('v0', 700));
    // Together these two would elect a leader without the confirmed writes.
    await lab.settle(Promise.all([lab.start('v0'), lab.start('v2')]));
    await assert.rejects(lab.until(() => lab.leader !== undefined, 10_000));
    await lab.settle(lab.start('v1'));
    await lab.until(() => lab.isSettled);
    assert.deepEqual([lab.leader?.machine.log.voters.length, lab.servers.get('v0')?.voter?.state.store.keys], [3, 5]);
  });

  it('applies a retried write once, also at a leader that has it only in a snapshot', async () => {
    const { lab, client } = await startLab(1, 1, 1);
    lab.network.faults.cut('v0', 'c');
    const writing = client.put('/k', 'once', { ifRevision: 0 });
    await lab.simulator.runAsync(300);
    lab.channels.reset('c', false);
    lab.kill('v0', 'process');
    await lab.startAll();
    assert.equal(lab.leader?.state.store.keys, 1);
    lab.network.faults.heal();
    assert.equal(await lab.settle(writing), 1);
  });

  it('rejects a lock holder that was paused beyond its session', async () => {
    const { lab, client } = await startLab(3);
    const old = await lab.settle(client.lock('job'));
    lab.network.machine('c').loop.pause(15_000);
    const fence = new TokenFence();
    fence.check((await lab.settle(lab.createClient('d').lock('job'))).token);
    assert.deepEqual([old.isHeld, old.lost.aborted], [false, false], 'no timer of the holder has run');
    assert.throws(() => fence.check(old.token), { code: 'conflict' });
    await lab.until(() => old.lost.aborted);
    await assert.rejects(lab.settle(client.put('/k', 'late', { lock: old })), { code: 'conflict' });
  });

  it('writes again within 2.5 s after the leader is killed, and keeps the locks @slow', async () => {
    for (let seed = 1; seed <= 20; seed += 1) {
      const { lab, client, fill, leader } = await startLab(3, seed);
      const lock = await lab.settle(client.lock('job'));
      const start = lab.simulator.now();
      lab.kill(leader, seed % 2 === 0 ? 'power' : 'process');
      await fill(1);
      assert.ok(lab.simulator.now() - start <= 2500, `seed ${seed}`);
      await lab.settle(client.put('/guarded', '', { lock }));
    }
  });
});
