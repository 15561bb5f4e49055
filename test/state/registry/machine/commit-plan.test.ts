import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { planCommits } from '../../../../src/state/registry/machine/commit-plan.ts';
import { KeyStore } from '../../../../src/state/registry/machine/key-store.ts';
import { findParent } from '../../../../src/state/registry/machine/key-tree.ts';
import { pathsUpFrom, ZnodeMirror } from '../../../../src/state/registry/external/zookeeper/znode-mirror.ts';
import { readHistory } from '../../../../src/state/registry/external/zookeeper/znode-records.ts';

const paths = fc.constantFrom('/a', '/a/b', '/a/b/c', '/a-b', '/d/e');
const write = fc.oneof(
  fc.record(
    { type: fc.constant('put'), path: paths, value: fc.string(), session: fc.constantFrom('open', 'ended') },
    { requiredKeys: ['type', 'path', 'value'] },
  ),
  fc.record({ type: fc.constant('delete'), path: paths }),
);
const commit = fc.record({
  conditions: fc.array(fc.record({ path: paths, revision: fc.nat(2) }), { maxLength: 1 }),
  writes: fc.uniqueArray(write, { selector: ({ path }) => path, maxLength: 3 }),
});

describe('a commit plan', () => {
  it('produces the same results as the embedded store, and a valid order of changes to znodes', async () => {
    const property = fc.property(fc.array(fc.array(commit)), (batches) => {
      const [store, mirror, znodes] = [new KeyStore(), new ZnodeMirror(), new Set(['/'])];
      store.openSession('open', 1000);
      for (const batch of batches) {
        const plan = planCommits(
          { revision: mirror.revision, get: (path) => mirror.keys.get(path), hasSession: (id) => id === 'open' },
          batch,
        );
        assert.deepEqual(
          plan.results.map((result) => (result.committed ? result.revision : 0)),
          batch.map((one) => store.commit(one)),
        );
        for (const { type, path } of mirror.changesFor(plan)) {
          assert.equal(znodes.has(path), type !== 'create');
          if (type === 'delete') znodes.delete(path);
          else znodes.add(path);
          assert.ok([...znodes].every((znode) => znodes.has(findParent(znode) ?? '/')));
        }
        mirror.apply(readHistory(JSON.stringify(plan.history)));
        const { entries } = store.list('/');
        assert.deepEqual(mirror.keys.list('/'), entries);
        assert.deepEqual(znodes, new Set(['/', ...entries.flatMap(({ path }) => [...pathsUpFrom(path)])]));
      }
    });
    await fc.assert(property, { seed: 1, numRuns: 300 });
  });
});
