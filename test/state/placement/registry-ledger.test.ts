import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { every } from '../../../src/base/time/every.ts';
import { claimToJson } from '../../../src/state/placement/claim-json.ts';
import type { SlotClaim } from '../../../src/state/placement/machine/strict-ledger.ts';
import { RegistryLedger } from '../../../src/state/placement/registry-ledger.ts';
import { MemoryRegistry } from '../../../src/testing/memory-registry.ts';
import { SimCluster } from '../../../src/testing/sim-cluster.ts';

describe('the ledger of a strict role', () => {
  for (const taken of [[7], [0, 20, 21, 40, 62]]) {
    it(`needs few commits when ${taken.length} of 63 claims are refused`, async () => {
      const cluster = new SimCluster(1, []);
      const clock = cluster.simulator;
      const registry = new MemoryRegistry(clock).client('a');
      const ledger = new RegistryLedger('words', false, { registry, clock, logger: silentLogger });
      ledger.tick(clock.now());
      await cluster.until(() => ledger.session !== undefined);
      const claimOf = (node: string): SlotClaim => {
        const term = { counter: 1, node, epoch: 1 };
        return { term, session: ledger.session ?? '', holders: [], listedIn: 0, isLeased: true };
      };
      for (const slot of taken) {
        await cluster.settle(registry.put(`/placement/words/slots/${slot}`, claimToJson(claimOf('b'))));
      }
      let commits = 0;
      const commit = registry.commit.bind(registry);
      registry.commit = (given) => {
        commits += 1;
        return commit(given);
      };
      const written = new Map<number, boolean>();
      for (let slot = 0; slot < 63; slot += 1) {
        ledger.write(slot, claimOf('a'), 0, (entry) => written.set(slot, entry !== undefined));
      }
      await cluster.until(() => written.size === 63);
      assert.deepEqual(
        [...written.keys()].filter((slot) => written.get(slot) === false),
        taken,
      );
      assert.equal(commits, 2);
    });
  }

  it('lists a key that it cannot read, until the key is replaced', async () => {
    const cluster = new SimCluster(1, []);
    const clock = cluster.simulator;
    const registry = new MemoryRegistry(clock).client('a');
    const ledger = new RegistryLedger('words', false, { registry, clock, logger: silentLogger });
    ledger.tick(clock.now());
    const path = '/placement/words/slots/3';
    await cluster.settle(registry.put(path, '{"version":2}'));
    await cluster.until(() => ledger.unreadable.size > 0);
    assert.deepEqual([...ledger.unreadable], [path]);
    const term = { counter: 1, node: 'b', epoch: 1 };
    await cluster.settle(
      registry.put(path, claimToJson({ term, session: '', holders: [], listedIn: 0, isLeased: true })),
    );
    await cluster.until(() => ledger.unreadable.size === 0);
  });

  it('warns once about a registry that stays unavailable, but not while the voters may still be starting', async () => {
    const cluster = new SimCluster(1, []);
    const clock = cluster.simulator;
    const server = new MemoryRegistry(clock);
    server.cutOff('a');
    const lines: string[] = [];
    const logger = { ...silentLogger, warn: (text: string) => void lines.push(text) };
    const ledger = new RegistryLedger('words', false, { registry: server.client('a'), clock, logger });
    const stop = every(clock, 100, () => ledger.tick(clock.now()));
    await cluster.pass(14_000);
    assert.equal(lines.length, 0);
    await cluster.pass(30_000);
    assert.deepEqual(lines, ['strict keys wait for the registry']);
    stop();
  });
});
