import assert from 'node:assert/strict';
import { bytesToText, textToBytes } from '../../base/text.ts';
import type { StateStore, StateTable } from '../../io/storage/state-store.ts';
import { describeCases, type TestRunner, useFixture, type Waiter } from './suite.ts';

/** An empty store, created for each test. */
export interface StateStoreFixture extends Waiter {
  readonly store: StateStore;
  /** Closes the store cleanly and opens it again. */
  readonly reopen: () => Promise<StateStore>;
  stop(): Promise<void>;
}

/** Tests that every implementation of `StateStore` must pass on a healthy disk. */
export function checkStateStore(runner: TestRunner, name: string, make: () => Promise<StateStoreFixture>): void {
  describeCases(runner, `${name} as a state store`, cases, async (check) =>
    useFixture(await make(), (fixture) => fixture.settle(check(fixture.store, fixture))),
  );
}

type Case = (store: StateStore, fixture: StateStoreFixture) => Promise<void>;

const cases: Readonly<Record<string, Case>> = {
  'shows each change at once, and after a restart': async (store, { reopen }) => {
    const table = store.table('a');
    table.put('x', textToBytes('1'));
    table.put('y', textToBytes('2'));
    table.put('x', textToBytes('3'));
    table.put('z', textToBytes(''));
    table.delete('y');
    table.delete('none');
    assert.deepEqual(contentOf(table), { x: '3', z: '' });
    assert.deepEqual([table.size, table.has('z'), table.has('y'), table.get('y')], [2, true, false, undefined]);
    await store.stored();
    const again = await reopen();
    assert.deepEqual(contentOf(again.table('a')), { x: '3', z: '' });
    assert.deepEqual([...again.tables()], ['a']);
  },

  'keeps tables apart, and gives the same object for one name': async (store, { reopen }) => {
    assert.equal(store.table('a'), store.table('a'));
    store.table('a').put('k', textToBytes('a'));
    store.table('ä/b').put('k', textToBytes('b'));
    store.table('empty');
    assert.deepEqual([...store.tables()].toSorted(), ['a', 'ä/b']);
    const again = await reopen();
    assert.deepEqual([contentOf(again.table('a')), contentOf(again.table('ä/b'))], [{ k: 'a' }, { k: 'b' }]);
  },

  'applies a batch in order, over several tables': async (store, { reopen }) => {
    store.table('a').put('old', textToBytes('1'));
    store.write([
      { table: 'a', key: 'new', value: textToBytes('2') },
      { table: 'a', key: 'old' },
      { table: 'b', key: 'k', value: textToBytes('3') },
      { table: 'b', key: 'k', value: textToBytes('4') },
    ]);
    store.write([]);
    for (const one of [store, await reopen()]) {
      assert.deepEqual([contentOf(one.table('a')), contentOf(one.table('b'))], [{ new: '2' }, { k: '4' }]);
    }
  },

  'copies values, and never changes what it gave out': async (store) => {
    const table = store.table('a');
    const value = textToBytes('one');
    table.put('k', value);
    value.fill(0);
    const seen = table.get('k');
    table.put('k', textToBytes('two'));
    for (let index = 0; index < 1000; index += 1) table.put(`other ${index}`, textToBytes('x'.repeat(100)));
    assert.equal(bytesToText(seen ?? value), 'one');
  },

  'refuses a batch that is too large, and changes nothing': async (store) => {
    const table = store.table('a');
    table.put('k', textToBytes('1'));
    const value = new Uint8Array(0x80_0001);
    const changes = ['k', 'l'].map((key) => ({ table: 'a', key, value }));
    assert.throws(() => store.write(changes), { code: 'too-large' });
    assert.deepEqual(contentOf(table), { k: '1' });
  },

  'holds many changes of few keys, and many keys': async (store, { reopen }) => {
    const table = store.table('a');
    for (let round = 0; round < 50; round += 1) {
      for (let key = 0; key < 1000; key += 1) table.put(`key ${key}`, textToBytes(`${round} ${'.'.repeat(200)}`));
      await store.stored('written');
    }
    for (let key = 0; key < 1000; key += 2) table.delete(`key ${key}`);
    const again = (await reopen()).table('a');
    assert.equal(again.size, 500);
    for (let key = 1; key < 1000; key += 2) assert.equal(readString(again, `key ${key}`).slice(0, 3), '49 ');
  },

  'takes nothing after it was closed': async (store) => {
    const table = store.table('a');
    await store.close();
    assert.throws(() => table.put('k', textToBytes('1')), { code: 'stopped' });
    await assert.rejects(store.stored(), { code: 'stopped' });
  },
};

function contentOf(table: StateTable): Readonly<Record<string, string>> {
  return Object.fromEntries(Array.from(table.entries(), ([key, value]) => [key, bytesToText(value)]));
}

function readString(table: StateTable, key: string): string {
  return bytesToText(table.get(key) ?? new Uint8Array(0));
}
