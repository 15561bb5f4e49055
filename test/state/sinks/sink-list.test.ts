import assert from 'node:assert/strict';
import { Subject } from 'rxjs';
import { silentLogger } from '../../../src/base/logger.ts';
import type { RegistryEvent } from '../../../src/state/registry/api.ts';
import type { RegistryChange, RegistryEntry } from '../../../src/state/registry/api/registry-backend.ts';
import { entryToPath, entryToText, sinksRoot } from '../../../src/state/sinks/sink-entry.ts';
import { SinkList } from '../../../src/state/sinks/sink-list.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('the list of sinks', () => {
  let clock: Simulator;
  let list: SinkList;
  let keys: Map<string, RegistryEntry>;
  let watch: Subject<RegistryEvent>;
  let revision: number;
  let listCount: number;
  /** The answer of `list` waits for it. */
  let slow: Promise<void> | undefined;

  beforeEach(async () => {
    [clock, keys, revision, listCount, slow] = [new Simulator({ seed: 1 }), new Map(), 0, 0, undefined];
    const registry = {
      get: async (path: string) => keys.get(path),
      list: async () => {
        const listing = { revision, entries: [...keys.values()] };
        listCount += 1;
        await slow;
        return listing;
      },
      watch: () => (watch = new Subject()),
    };
    list = new SinkList({ registry: () => registry, clock, logger: silentLogger, changed: () => undefined });
    await list.check();
  });

  it('is read once, however many rules start', async () => {
    for (let index = 0; index < 200; index += 1) {
      const event = commit(`r${index}`, 'a', `/in/${index}`);
      const checking = list.check();
      await clock.runAsync(5);
      watch.next(event);
      await checking;
      assert.deepEqual(namesOn(`/in/${index}`), [`r${index}`]);
    }
    assert.deepEqual([listCount, list.isFresh], [1, true]);
  });

  it('has the patterns of the newest entry of a sink, and falls back to the previous entry when it is deleted', () => {
    watch.next(commit('r', 'a', '/old/*'));
    watch.next(commit('r', 'b', '/new/*'));
    assert.deepEqual([namesOn('/old/x'), namesOn('/new/x')], [[], ['r']]);
    watch.next(commit('r', 'b'));
    assert.deepEqual([namesOn('/old/x'), namesOn('/new/x')], [['r'], []]);
    watch.next(commit('r', 'a'));
    assert.deepEqual([namesOn('/old/x'), list.newest.size], [[], 0]);
  });

  it('is read again when its watch hangs, and when a new registry has lower revisions', async () => {
    revision = 100;
    commit('r', 'a', '/in');
    await Promise.all([list.check(), clock.runAsync(300)]);
    assert.deepEqual(namesOn('/in'), ['r']);
    [keys, revision] = [new Map(), 0];
    commit('s', 'a', '/in');
    await list.check();
    assert.deepEqual([namesOn('/in'), listCount], [['s'], 3]);
  });

  it('ignores a stale read that its watch has overtaken', async () => {
    slow = clock.runAsync(10).then(() => undefined);
    const reading = list.read();
    watch.next(commit('r', 'a', '/in'));
    await reading;
    assert.deepEqual(namesOn('/in'), ['r']);
  });

  /** Without a pattern it deletes the entry. */
  function commit(name: string, node: string, pattern?: string): RegistryEvent {
    const entry = { kind: 'rule', name, node, group: name, patterns: [pattern ?? ''] } as const;
    const path = entryToPath(entry);
    revision += 1;
    const put = (at: string, value: string): RegistryChange => {
      keys.set(at, { path: at, value, revision, created: revision });
      return { type: 'put', path: at, value, revision, created: revision };
    };
    keys.delete(path);
    const change = pattern === undefined ? ({ type: 'delete', path } as const) : put(path, entryToText(entry));
    return { type: 'changes', revision, changes: [change, put(sinksRoot, 'salt')] };
  }

  function namesOn(topic: string): string[] {
    return list.find(topic).sinks.map(({ name }) => name);
  }
});
