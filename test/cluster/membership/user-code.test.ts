import assert from 'node:assert/strict';
import { runInNewContext } from 'node:vm';
import type { LogFields } from '../../../src/base/logger.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { SimMembers } from '../../testing/scenarios/membership/sim-members.ts';

describe('user input to the membership', function userCode() {
  this.timeout(120_000);

  it('may be a listener that throws or rejects: others still get the message, and the error is logged', async () => {
    const { sim, lines } = logged(1);
    await sim.startMany(2);
    const got: string[] = [];
    const { gossip } = sim.get('n2');
    gossip.listen('word', () => {
      throw new Error('first');
    });
    const reject = (): unknown => Promise.reject(new Error('second'));
    gossip.listen('word', reject);
    gossip.listen('word', ({ from }) => void got.push(from.name));
    sim.get('n2').watch.listenPartition(() => {
      throw new Error('third');
    });
    sim.get('n1').gossip.spread('word', Uint8Array.of(1));
    await sim.until(() => got.length === 1, 'the third listener to get the message');
    sim.kill('n1');
    await sim.until(() => sim.get('n2').members().length === 1, 'n1 to be removed');
    await sim.run(1000);
    const faults = lines.filter(([level]) => level === 'error').map(([, , fields]) => String(fields?.['error']));
    assert.deepEqual(faults, ['Error: first', 'Error: second', 'Error: third']);
  });

  it('may be bytes from another realm, or bytes that are modified later', async () => {
    const sim = new SimMembers({ seed: 2 });
    const metadata = Uint8Array.of(1, 2, 3);
    await sim.startMany(2, { metadata });
    metadata.fill(9);
    sim.get('n1').self.metadata?.fill(8);
    const third = await sim.start('n3');
    await sim.until(() => third.membership.findMember('n1')?.metadata !== undefined, 'n3 to get the metadata of n1');
    assert.deepEqual(third.membership.findMember('n1')?.metadata, Uint8Array.of(1, 2, 3));
    const got: Uint8Array[] = [];
    sim.get('n2').gossip.listen('word', ({ bytes }) => void got.push(bytes));
    const foreign: unknown = runInNewContext('Uint8Array.of(4, 5)');
    sim.get('n1').gossip.spread('word', foreign as Uint8Array);
    await sim.until(() => got.length === 1, 'the message');
    assert.deepEqual(got, [Uint8Array.of(4, 5)]);
  });

  it('may be a DNS lookup that hangs: the other seeds are still contacted and retried', async () => {
    let asked = 0;
    const resolver = {
      resolveHost: (host: string): Promise<string[]> => {
        if (host !== 'slow.example') return Promise.resolve([host]);
        asked += 1;
        return new Promise(() => undefined);
      },
      resolveService: () => Promise.reject(new Error('no SRV records')),
      readList: () => Promise.resolve(''),
    };
    const sim = new SimMembers({ seed: 3, deps: { resolver } });
    await sim.start('n1', { seeds: [] });
    sim.network.faults.isolate('n2');
    const late = await sim.start('n2', { seeds: () => Promise.resolve(['slow.example', 'n1:7400']) });
    await sim.run(500);
    sim.network.faults.heal();
    await sim.simulator.settle(late.started, 2400);
    assert.equal(late.membership.members().length, 2);
    assert.equal(asked, 1, 'a look-up that hangs is not started again');
  });

  it('may be a seed function that returns or throws anything', async () => {
    const { sim, lines } = logged(4);
    const strange: unknown[] = [undefined, 7, [null], Object.create(null), () => Promise.reject(Object.create(null))];
    for (const [index, given] of strange.entries()) {
      const seeds = typeof given === 'function' ? given : async () => given;
      const { started } = await sim.start(`s${index}`, { seeds: seeds as () => Promise<string>, joinTimeoutMs: 500 });
      await sim.simulator.settle(started, 1000);
    }
    assert.ok(lines.some(([, text]) => text.includes('seeds')));
  });

  it('is refused after the membership has stopped', async () => {
    const sim = new SimMembers({ seed: 5 });
    await sim.startMany(2);
    const { gossip } = sim.get('n1');
    await sim.leave('n1');
    assert.throws(() => gossip.spread('word', Uint8Array.of(1)), { code: 'stopped' });
  });
});

type Line = readonly [level: string, text: string, fields: LogFields | undefined];

function logged(seed: number): { sim: SimMembers; lines: Line[] } {
  const lines: Line[] = [];
  const log =
    (level: string) =>
    (text: string, fields?: LogFields): void =>
      void lines.push([level, text, fields]);
  const logger = { ...silentLogger, error: log('error'), warn: log('warn'), info: log('info') };
  return { sim: new SimMembers({ seed, deps: { logger } }), lines };
}
