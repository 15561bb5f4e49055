import assert from 'node:assert/strict';
import { type LogFields, silentLogger } from '../../../src/base/logger.ts';
import { SimMembers } from '../../testing/scenarios/membership/sim-members.ts';

const [key, other] = [new Uint8Array(32).fill(1), new Uint8Array(32).fill(2)];

describe('a node that another one cannot join', () => {
  it('logs a warning with the reason and the remedy, once a minute', async () => {
    const { sim, lines } = logged(1);
    await sim.start('n1', { keys: [key] });
    await sim.start('n2', { keys: [other] });
    await sim.start('n3', { keys: [] });
    await sim.run(50_000);
    assert.deepEqual(reasons(lines).toSorted(), [
      'another cluster key',
      'no seed has answered',
      'no seed has answered',
      'without a cluster key',
    ]);
    assert.ok(lines.every((line) => line.includes('same key') || line.includes('check')));
    await sim.run(50_000);
    assert.ok(lines.length >= 6 && lines.length <= 8, String(lines.length));
  });

  it('warns of a different label only if it has no peers', async () => {
    const { sim, lines } = logged(2);
    await sim.startMany(2);
    await sim.start('n3', { label: 'another' });
    await sim.run(10_000);
    assert.deepEqual(reasons(lines), ['no seed has answered']);
    sim.kill('n1');
    sim.kill('n2');
    sim.network.revive('n1');
    await sim.start('n1', { seeds: [] });
    await sim.run(30_000);
    assert.deepEqual(reasons(lines), ['no seed has answered', 'another label']);
  });

  it('does not warn of a different label if it has its own label and guessed seeds', async () => {
    const { sim, lines } = logged(2);
    await sim.start('n1', { label: 'shop', hasGuessedSeeds: true });
    await sim.start('n2', { label: 'blog', hasGuessedSeeds: true });
    await sim.run(10_000);
    assert.deepEqual(lines, []);
  });

  it('does not warn if seeds are guessed, or for anything that is not a node', async () => {
    const { sim, lines } = logged(3);
    await sim.start('n1', { keys: [key], seeds: [] });
    await sim.start('n2', { seeds: ['n9:7400'], hasGuessedSeeds: true });
    const probe = await sim.network.machine('probe').datagrams.bind({ host: 'probe', port: 1 });
    const random = sim.simulator.random.fork('probe');
    for (const to of ['n1:7400', 'n2:7400']) {
      probe.send(to, new TextEncoder().encode('GET / HTTP/1.1\r\nHost: n1\r\n\r\n'));
      for (let length = 1; length < 100; length += 1) {
        probe.send(
          to,
          Uint8Array.from({ length }, () => random.below(128)),
        );
      }
    }
    await sim.run(10_000);
    assert.deepEqual(lines, []);
    assert.ok(sim.get('n1').swim.counts['datagrams-received'] >= 100);
  });
});

/** What of a line matters here. */
function reasons(lines: readonly string[]): readonly string[] {
  const known = ['no seed has answered', 'another cluster key', 'without a cluster key', 'another label'];
  return lines.map((line) => known.find((reason) => line.includes(reason)) ?? line);
}

/** A simulated cluster, and the warnings of all its nodes. */
function logged(seed: number): { sim: SimMembers; lines: string[] } {
  const lines: string[] = [];
  const warn = (text: string, fields?: LogFields): void => void lines.push(`${text} ${JSON.stringify(fields)}`);
  return { sim: new SimMembers({ seed, deps: { logger: { ...silentLogger, warn } } }), lines };
}
