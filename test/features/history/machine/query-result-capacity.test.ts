import assert from 'node:assert/strict';
import { QueryResultCapacity } from '../../../../src/features/history/machine/query-result-capacity.ts';

describe('query results that are built concurrently', () => {
  it('share a memory limit, but the largest one and small ones always proceed', () => {
    const capacity = new QueryResultCapacity(80e6);
    const [largest, second, third] = [{ heapBytes: 50e6 }, { heapBytes: 6e6 }, { heapBytes: 6e6 }];
    capacity.check(largest);
    capacity.check(second);
    assert.throws(() => capacity.check(third), { code: 'overloaded' });
    capacity.check(largest);
    capacity.check({ heapBytes: 1000 });
    capacity.release(largest);
    capacity.check(third);
  });

  it('count only one as the largest, even if the same query runs many times', () => {
    const capacity = new QueryResultCapacity(80e6);
    const first = { heapBytes: 6e6 };
    capacity.check(first);
    capacity.check({ ...first });
    assert.throws(() => capacity.check({ ...first }), { code: 'overloaded' });
    capacity.check(first);
  });
});
