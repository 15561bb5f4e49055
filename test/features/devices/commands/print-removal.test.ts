import assert from 'node:assert/strict';
import { printRemoval } from '../../../../src/features/devices/commands/print-removal.ts';

describe('the output of device rm', () => {
  it('says only that the erasure of a history is queued, and has the same JSON in every case', () => {
    const printed: unknown[] = [];
    const work = { print: (json: unknown, text: unknown): void => void printed.push([json, text]) };
    printRemoval(work, true, { device: 'a/1' });
    printRemoval(work, true, { device: 'a/1', history: true });
    printRemoval(work, false, { device: 'a/1', history: true });
    const json = { device: 'a/1', removed: true };
    assert.deepEqual(printed, [
      [json, 'removed a/1'],
      [json, 'removed a/1; its history is hidden from all results, and its erasure is queued'],
      [json, 'the history of a/1 is hidden from all results, and its erasure is queued'],
    ]);
  });
});
