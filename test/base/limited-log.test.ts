import assert from 'node:assert/strict';
import { LimitedLog } from '../../src/base/limited-log.ts';
import { silentLogger } from '../../src/base/logger.ts';
import { Simulator } from '../../src/testing/simulator.ts';

describe('a rate-limited log', () => {
  it('writes a limited number of lines per minute, then reports how many it suppressed', () => {
    const clock = new Simulator({ seed: 1 });
    const lines: unknown[] = [];
    const log = new LimitedLog({ ...silentLogger, warn: (text, fields) => lines.push([text, fields]) }, clock, 2);
    for (let count = 1; count <= 5; count += 1) log.warn('refused', { count });
    clock.run(59_000);
    log.warn('refused', { count: 6 });
    clock.run(1000);
    log.warn('refused', { count: 7 });
    log.warn('refused', { count: 8 });
    assert.deepEqual(lines, [
      ['refused', { count: 1 }],
      ['refused', { count: 2 }],
      ['refused', { count: 7, leftOut: 4 }],
      ['refused', { count: 8 }],
    ]);
  });
});
