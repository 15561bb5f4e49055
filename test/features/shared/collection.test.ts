import assert from 'node:assert/strict';
import * as fc from 'fast-check';
import { ClusterError } from '../../../src/base/errors.ts';
import { SeededRandom } from '../../../src/base/random.ts';
import { Collection } from '../../../src/features/shared/collection.ts';
import { Replica } from '../../../src/features/shared/replica.ts';
import { findRecord } from '../../../src/features/shared/shared-record.ts';
import { bytesToPage, bytesToRequest } from '../../../src/features/shared/shared-wire.ts';

const large = 'x'.repeat(60_000);

describe('a shared collection', () => {
  it('equals its replica after each complete read, whatever changes between the pages', () => {
    const random = new SeededRandom(1);
    const collection = new Collection('map m', 'load');
    const replica = new Replica();
    let snapshots = 0;
    let complete = 0;
    for (let round = 0; round < 1000; round += 1) {
      for (let left = random.below(round % 20 === 0 ? 300 : 8); left > 0; left -= 1) {
        const key = String(random.below(80));
        if (random.below(3) === 0) collection.delete(key);
        else collection.restore(key, { value: large, writtenAtUs: round, expiresAtMs: 0 });
      }
      const page = collection.page(replica.cursor);
      if (page.beginsSnapshot) snapshots += 1;
      if (replica.apply(page) === undefined) continue;
      complete += 1;
      assert.deepEqual(replica.entries, collection.entries);
    }
    assert.ok(snapshots > 10 && complete > 500 && complete < 980);
  });

  it('refuses to grow when it is full', () => {
    const collection = new Collection('map m', 'load');
    for (let key = 0; key < 1066; key += 1) {
      collection.restore(String(key), { value: large, writtenAtUs: 1, expiresAtMs: 0 });
    }
    assert.throws(() => collection.set('new', '1', 0, 1), { code: 'overloaded' });
    collection.set('0', '1', 0, 1);
    collection.set('new', '1', 0, 1);
    assert.equal(collection.read('new', 1), '1');
  });

  it('decodes arbitrary bytes, or rejects them with its own error', async () => {
    const property = fc.property(
      fc.uint8Array(),
      fc.constantFrom(bytesToPage, bytesToRequest, findRecord),
      (bytes, read) => {
        try {
          read(bytes);
        } catch (error) {
          assert.ok(error instanceof ClusterError && error.code === 'incompatible');
        }
      },
    );
    await fc.assert(property, { seed: 1, numRuns: 2000 });
  });
});
