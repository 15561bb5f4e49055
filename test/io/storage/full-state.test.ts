import assert from 'node:assert/strict';
import type { LogStateStore } from '../../../src/io/storage/state/log-state-store.ts';
import { SimFolder } from './sim-folder.ts';

const refusal = { code: 'too-large', message: /state store is full.*limit is 102400.*delete/ };
const bytes = (length: number): Uint8Array => new Uint8Array(length);
const change = (key: string, length?: number) => ({ table: 't', key, ...(length && { value: bytes(length) }) });

async function openFull(): Promise<LogStateStore> {
  const folder = new SimFolder();
  const opening = folder.open();
  await folder.simulator.runAsync(1000);
  const { state } = await opening;
  state.bytesMax = 102_400;
  state.write([change('a', 1000), change('b', 1000), change('large', 110_000)]);
  return state;
}

describe('a full state store', () => {
  it('refuses growth without side effects, and accepts it after a deletion', async () => {
    const state = await openFull();
    const table = state.table('t');
    assert.throws(() => table.put('a', bytes(1001)), refusal);
    assert.throws(() => state.write([change('a'), change('a'), change('c', 1500)]), refusal);
    assert.deepEqual([table.get('a')?.length, table.has('c')], [1000, false]);
    table.delete('large');
    table.put('c', bytes(1500));
  });

  it('accepts changes that need no more space', async () => {
    const state = await openFull();
    const before = state.size.bytes;
    state.table('t').put('a', bytes(1000));
    state.table('t').put('a', bytes(900));
    state.write([change('c', 800), change('b')]);
    assert.equal(state.size.bytes, before - 300);
  });

  it('has a limited reserve for small tables', async () => {
    const state = await openFull();
    const put = (index: number): void => state.table(`${1000 + index}`).put('k', bytes(75));
    for (let index = 0; index < 64; index += 1) put(index);
    assert.throws(() => put(64), refusal);
    state.table('1000').delete('k');
    put(64);
  });
});
