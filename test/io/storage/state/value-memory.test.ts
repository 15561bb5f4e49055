import assert from 'node:assert/strict';
import type { StateTable } from '../../../../src/io/storage/state-store.ts';
import { SimFolder } from '../sim-folder.ts';

const blockBytes = 65_536;
const filled = (length: number, byte: number): Uint8Array => new Uint8Array(length).fill(byte);

async function openTable(): Promise<StateTable> {
  const folder = new SimFolder();
  const opening = folder.open();
  await folder.simulator.runAsync(1000);
  const { state } = await opening;
  return state.table('t');
}

/** Each block that holds a value counts as a whole. */
function assertCompact(table: StateTable): void {
  const values = Array.from(table.entries(), ([, value]) => value);
  const usedBytes = values.reduce((sum, { length }) => sum + length, 0);
  const blocks = new Set(values.map(({ buffer }) => buffer));
  const heldBytes = [...blocks].reduce((sum, { byteLength }) => sum + byteLength, 0);
  assert.ok(heldBytes <= 2 * usedBytes + 2 * blockBytes, `values of ${usedBytes} bytes hold ${heldBytes}`);
}

describe('the memory of a state store', () => {
  it('does not pin a whole block for a small value between values that are replaced', async () => {
    const table = await openTable();
    for (let round = 0; round < 30; round += 1) {
      table.put(`lasting ${round}`, filled(100, round));
      for (let step = 0; step < 64; step += 1) table.put('changing', filled(1024, step));
    }
    assertCompact(table);
    for (let round = 0; round < 30; round += 1) assert.deepEqual(table.get(`lasting ${round}`), filled(100, round));
  });

  it('frees the space of deleted values without a further write', async () => {
    const table = await openTable();
    for (let key = 0; key < 2000; key += 1) table.put(`${key}`, filled(1000, key));
    for (let key = 0; key < 2000; key += 1) if (key % 20 !== 0) table.delete(`${key}`);
    assertCompact(table);
    for (let key = 0; key < 2000; key += 20) assert.deepEqual(table.get(`${key}`), filled(1000, key));
  });

  it('changes neither the values that it moves nor the bytes that a reader holds', async () => {
    const table = await openTable();
    const lengths = [0, 1, 30, 300, 700, 8192, 8193];
    const expected = new Map<string, Uint8Array>();
    const read: (readonly [given: Uint8Array | undefined, expected: Uint8Array | undefined])[] = [];
    for (let step = 0; step < 1200; step += 1) {
      const key = `${(step * step) % 401}`;
      read.push([table.get(key), expected.get(key)]);
      if (step % 5 === 0) {
        table.delete(key);
        expected.delete(key);
        continue;
      }
      const value = filled(lengths[step % lengths.length] ?? 0, step);
      table.put(key, value);
      expected.set(key, value);
    }
    assert.deepEqual(new Map(table.entries()), expected);
    for (const [given, value] of read) assert.deepEqual(given, value);
    assertCompact(table);
  });

  it('copies a large value that comes as a Buffer', async () => {
    const table = await openTable();
    const given = Buffer.alloc(100_000, 1);
    table.put('large', given.subarray(0, 10_000));
    given.fill(2);
    assert.deepEqual(table.get('large'), filled(10_000, 1));
  });
});
