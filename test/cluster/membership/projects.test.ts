import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { localMembership } from '../../../src/cluster/membership/membership-options.ts';
import { SimMembers } from '../../testing/scenarios/membership/sim-members.ts';

const [shop, demo] = [{ project: [1, 2] }, { project: [3, 4] }];
/** Each simulated machine stands for one of the default ports. */
const ports = ['n1', 'n2', 'n3', 'n4'];

describe('the nodes of several projects on one machine', () => {
  let sim: SimMembers;
  let warnings: string[];

  beforeEach(() => {
    warnings = [];
    const logger = { ...silentLogger, warn: (text: string) => void warnings.push(text) };
    const seeds = ports.map((port) => `${port}:7400`);
    sim = new SimMembers({
      seed: 1,
      deps: { logger },
      membership: { ...localMembership(), seeds, hasGuessedSeeds: true },
    });
  });

  async function start(...args: Parameters<SimMembers['start']>): Promise<void> {
    await sim.simulator.settle((await sim.start(...args)).started, 5000);
  }

  const seededBy = (port: string): { seeds: string[]; hasGuessedSeeds: false } => ({
    seeds: [sim.addressOf(port)],
    hasGuessedSeeds: false,
  });
  const membersAt = (port: string): string =>
    sim
      .get(port)
      .members()
      .map(({ name }) => name)
      .toSorted()
      .join(' ');

  it('join only within their project, and each says once that it sees another', async () => {
    await start('n1', shop);
    await start('n2', demo);
    await start('n3', shop);
    await start('n4', { project: [4, 5] });
    await sim.run(120_000);
    assert.deepEqual(ports.map(membersAt), ['n1 n3', 'n2 n4', 'n1 n3', 'n2 n4']);
    assert.equal(warnings.length, 4);
    assert.ok(warnings.every((text) => /another project.*same label/.test(text)));
  });

  it('learn during their start of a project that looks for no others', async () => {
    await start('n1', { ...shop, seeds: [] });
    await start('n2', demo);
    assert.deepEqual([membersAt('n1'), membersAt('n2'), warnings.length], ['n1', 'n2', 2]);
  });

  it('accept a node of another project that names one of them as its seed', async () => {
    await start('n1', shop);
    await start('n2', shop);
    await start('n3', { ...demo, ...seededBy('n1') });
    assert.equal(membersAt('n3'), 'n1 n2 n3');
    await start('n4', shop);
    await sim.run(60_000);
    assert.ok(sim.allAgree());
    assert.ok(sim.events.every(({ kind }) => kind === 'joined'));
  });

  it('refuse such a node if any member has its name, and accept it after a restart', async () => {
    await start('n1', shop);
    await start('n2', shop);
    await assert.rejects(start('n2', { ...demo, ...seededBy('n1'), host: 'n4' }), { code: 'name-taken' });
    sim.kill('n4');
    await start('n3', { ...demo, ...seededBy('n1') });
    await sim.until(() => sim.allAgree(), 'the first run');
    sim.kill('n3');
    sim.network.revive('n3');
    await start('n3', { ...demo, ...seededBy('n1') });
    await sim.until(() => sim.allAgree(), 'the second run', 3000);
  });

  it('are not found by another project through a node that has seeds', async () => {
    await start('n1', shop);
    await start('n2', { ...shop, ...seededBy('n1') });
    await start('n3', demo);
    await sim.run(60_000);
    assert.deepEqual([membersAt('n2'), membersAt('n3')], ['n1 n2', 'n3']);
  });

  for (const name of ['n2', 'other']) {
    it(`stay apart when the port of a killed node passes to a node of another project, named ${name}`, async () => {
      await start('n1', shop);
      await start('n2', shop);
      await start('n3', { ...shop, ...seededBy('n1') });
      sim.kill('n2');
      sim.network.revive('n2');
      await start(name, { ...demo, host: 'n2' });
      await sim.run(600_000);
      assert.deepEqual([membersAt('n1'), membersAt('n2'), membersAt('n3')], ['n1 n3', name, 'n1 n3']);
    });
  }

  it('join a node that announces no project', async () => {
    await start('n1');
    await start('n2', shop);
    await start('n3');
    await sim.run(10_000);
    assert.ok(sim.allAgree());
  });
});
