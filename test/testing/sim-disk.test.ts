import assert from 'node:assert/strict';
import { SimNetwork } from '../../src/testing/sim-network.ts';
import { Simulator } from '../../src/testing/simulator.ts';
import { SimFiles } from '../../src/testing/sim-files.ts';

const names = ['a', 'b', 'c'];

describe('the disk of a simulated machine', () => {
  it('keeps every write of a process that is killed, for the next process', async () => {
    const { simulator, network } = machines(1);
    await simulator.settle(write(network, 'a', 'synced', 'unsynced'), 1000);
    network.kill('a', 'reset');
    network.revive('a');
    assert.deepEqual(await simulator.settle(read(network, 'a'), 1000), ['synced', 'unsynced']);
  });

  it('keeps synced data when the power fails, on one machine or on all simultaneously', async () => {
    let lostCount = 0;
    for (let seed = 1; seed <= 20; seed += 1) {
      const { simulator, network } = machines(seed);
      for (const name of names) await simulator.settle(write(network, name, 'synced', 'unsynced'), 1000);
      const failing = seed % 2 === 0 ? ['a'] : names;
      network.failPower(...(seed % 2 === 0 ? failing : []));
      for (const name of names) {
        assert.equal(network.machine(name).loop.up, !failing.includes(name), name);
        network.revive(name);
        const [synced, unsynced] = await simulator.settle(read(network, name), 1000);
        assert.equal(synced, 'synced');
        if (!failing.includes(name)) assert.equal(unsynced, 'unsynced');
        else if (unsynced !== 'unsynced') lostCount += 1;
      }
    }
    assert.ok(lostCount > 0, 'some writes are lost');
  });

  it('completes no call while it hangs, not even one in flight, and resumes afterwards', async () => {
    const { simulator, network } = machines(1);
    const { disk } = network.machine('a');
    let endedCount = 0;
    const call = (): Promise<number> => disk.perform(() => (endedCount += 1));
    const early = call();
    const repair = disk.hang();
    const late = call();
    await simulator.runAsync(60_000);
    assert.equal(endedCount, 0);
    repair();
    await simulator.settle(Promise.all([early, late, call()]), 10);
    assert.equal(endedCount, 3);
  });

  it('completes the call of a stalled process only when it runs again', async () => {
    const { simulator, network } = machines(3);
    let endedAt = 0;
    const written = write(network, 'a', 'one', 'two').then(() => (endedAt = simulator.now()));
    network.machine('a').loop.stall(500, 'timer');
    await simulator.settle(written, 2000);
    assert.ok(endedAt >= 500, `ended at ${endedAt} ms`);
  });
});

function machines(seed: number): { simulator: Simulator; network: SimNetwork } {
  const simulator = new Simulator({ seed });
  const network = new SimNetwork(simulator);
  for (const name of names) network.machine(name);
  return { simulator, network };
}

/** Writes two files and syncs the first. */
async function write(network: SimNetwork, name: string, synced: string, unsynced: string): Promise<void> {
  const files = new SimFiles(network.machine(name).disk);
  const first = await files.open('first', 'create');
  await first.write([new TextEncoder().encode(synced)], 0);
  await first.sync();
  const second = await files.open('second', 'create');
  await files.syncFolder('');
  await second.write([new TextEncoder().encode(unsynced)], 0);
}

async function read(network: SimNetwork, name: string): Promise<readonly string[]> {
  const files = new SimFiles(network.machine(name).disk);
  const texts: string[] = [];
  for (const path of ['first', 'second']) {
    const file = await files.open(path, 'read');
    const bytes = new Uint8Array(await file.size());
    await file.read(bytes, 0);
    texts.push(new TextDecoder().decode(bytes));
  }
  return texts;
}
