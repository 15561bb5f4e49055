import assert from 'node:assert/strict';
import { ForwardedItems } from '../../../src/cluster/rpc/forwarded-items.ts';

describe('forwarded items', () => {
  it('are the mapped items of the source', async () => {
    const seen: number[] = [];
    for await (const item of new ForwardedItems(new Numbers(3), { map: (one) => one * 2 })) seen.push(item);
    assert.deepEqual(seen, [2, 4, 6]);
  });

  it('close the source, read or not', async () => {
    const [unread, read] = [new Numbers(3), new Numbers(3)];
    await new ForwardedItems(unread, { map: String }).return();
    for await (const item of new ForwardedItems(read, { map: String })) if (item === '2') break;
    assert.deepEqual([unread.isClosed, read.isClosed], [true, true]);
  });

  it('complete normally when an error is the result of a requested abort', async () => {
    const fail = (): never => {
      throw new Error('aborted');
    };
    const quiet = new ForwardedItems(new Numbers(1), { map: fail, isEnd: () => true });
    assert.deepEqual(await quiet.next(), { done: true, value: undefined });
    await assert.rejects(new ForwardedItems(new Numbers(1), { map: fail }).next(), /aborted/);
  });
});

class Numbers implements AsyncIterable<number> {
  isClosed = false;
  readonly #count: number;

  constructor(count: number) {
    this.#count = count;
  }

  [Symbol.asyncIterator](): AsyncIterator<number> {
    let last = 0;
    return {
      next: async () => (last === this.#count ? { done: true, value: undefined } : { done: false, value: ++last }),
      return: async () => {
        this.isClosed = true;
        return { done: true, value: undefined };
      },
    };
  }
}
