import assert from 'node:assert/strict';
import { AnswerRoom } from '../../../../src/features/history/machine/answer-room.js';

describe('answers that are built at the same time', () => {
  it('share their room, but the largest one and small ones always go on', () => {
    const room = new AnswerRoom(80e6);
    const [largest, second, third] = [{ heapBytes: 50e6 }, { heapBytes: 6e6 }, { heapBytes: 6e6 }];
    room.check(largest);
    room.check(second);
    assert.throws(() => room.check(third), { code: 'overloaded' });
    room.check(largest);
    room.check({ heapBytes: 1000 });
    room.release(largest);
    room.check(third);
  });

  it('have only one largest, also if the same question is asked many times', () => {
    const room = new AnswerRoom(80e6);
    const first = { heapBytes: 6e6 };
    room.check(first);
    room.check({ ...first });
    assert.throws(() => room.check({ ...first }), { code: 'overloaded' });
    room.check(first);
  });
});
