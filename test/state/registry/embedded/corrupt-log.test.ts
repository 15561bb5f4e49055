import assert from 'node:assert/strict';
import { must } from '../../../../src/base/assert.ts';
import { RegistryLab } from '../../../testing/scenarios/registry/registry-lab.ts';

const hourMs = 3_600_000;
const repaired = 'the log of this voter was damaged, and is written again from memory: check the disk';

/** Lets the next check of the logs run, without the heartbeats of a whole hour. */
async function passHour(lab: RegistryLab, name: string): Promise<void> {
  lab.network.machine(name).loop.stall(hourMs, 'timer');
  await lab.simulator.runAsync(hourMs + 3000);
}

async function startOnlyVoter(snapshotBytes: number): Promise<RegistryLab> {
  const lab = new RegistryLab(1, 1, snapshotBytes);
  await lab.startAll();
  const client = lab.createClient('c');
  for (let index = 0; index < 10; index += 1) await lab.settle(client.put(`/k/${index}`, 'value'));
  lab.kill('c', 'process');
  return lab;
}

describe('registry/embedded: the log of a running voter', () => {
  for (const [place, snapshotBytes, at] of [
    ['in an entry', 1e9, 900],
    ['before its last snapshot, where a start reads too', 1000, 900],
  ] as const) {
    it(`is rewritten within an hour if it is corrupt ${place}`, async () => {
      const lab = await startOnlyVoter(snapshotBytes);
      assert.ok(lab.corrupt('v0', at));
      await passHour(lab, 'v0');
      lab.kill('v0', 'power');
      await lab.startAll();
      assert.equal(lab.leader?.state.store.keys, 10);
      assert.deepEqual(lab.warnings, [repaired]);
    });
  }

  it('is left unchanged if it is not corrupt', async () => {
    const lab = await startOnlyVoter(1000);
    const { names } = lab.network.machine('v0').disk;
    const listFiles = (): string[] => names.filePaths.filter((path) => path.includes('registry'));
    const before = listFiles();
    await passHour(lab, 'v0');
    assert.deepEqual([lab.warnings, lab.errors, listFiles()], [[], [], before]);
  });

  it('is repaired before the voter knows of a commit', async () => {
    const lab = new RegistryLab(1, 3);
    await lab.settle(lab.start('v0'));
    const findId = (): string => must(lab.servers.get('v0')?.voter, 'a voter').machine.self;
    const id = findId();
    assert.ok(lab.corrupt('v0', 130));
    await passHour(lab, 'v0');
    lab.kill('v0', 'power');
    await lab.settle(lab.start('v0'));
    assert.equal(findId(), id);
    assert.ok(lab.warnings.includes(repaired));
  });
});
