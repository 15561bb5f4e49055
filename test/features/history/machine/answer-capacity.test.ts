import assert from 'node:assert/strict';
import { AnswerCapacity } from '../../../../src/features/history/machine/answer-capacity.js';

describe('answers that are built at the same time', () => {
  it('share their capacity, but the largest one and small ones always go on', () => {
    const capacity = new AnswerCapacity(80e6);
    const [largest, second, third] = [{ heapBytes: 50e6 }, { heapBytes: 6e6 }, { heapBytes: 6e6 }];
    capacity.check(largest);
    capacity.check(second);
    assert.throws(() => capacity.check(third), { code: 'overloaded' });
    capacity.check(largest);
    capacity.check({ heapBytes: 1000 });
    capacity.release(largest);
    capacity.check(third);
  });

  it('have only one largest, also if the same question is asked many times', () => {
    const capacity = new AnswerCapacity(80e6);
    const first = { heapBytes: 6e6 };
    capacity.check(first);
    capacity.check({ ...first });
    assert.throws(() => capacity.check({ ...first }), { code: 'overloaded' });
    capacity.check(first);
  });
});
