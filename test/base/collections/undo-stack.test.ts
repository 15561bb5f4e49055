import assert from 'node:assert/strict';
import { UndoStack } from '../../../src/base/collections/undo-stack.ts';

describe('undo stack', () => {
  it('runs every step once, the newest first, also when steps fail', async () => {
    const stack = new UndoStack();
    const undone: string[] = [];
    for (const part of ['first', 'second', 'third']) {
      stack.push(async () => {
        undone.push(part);
        if (part === 'second') throw new Error('cannot stop');
      });
    }
    stack.push(() => {
      throw new Error('throws before it returns a promise');
    });
    await stack.run();
    await stack.run();
    assert.deepEqual(undone, ['third', 'second', 'first']);
  });
});
