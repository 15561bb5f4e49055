import assert from 'node:assert/strict';
import type { Arrival } from './sim-target.ts';
import { addsUp, findArrivalViolations } from './bridge-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/bridges/bridge-checker', () => {
  itAccepts('each message in order, also with a repetition', () =>
    findArrivalViolations([arrival(1), arrival(2), arrival(1)], [1, 2], true),
  );
  itAccepts('another order where none is promised', () =>
    findArrivalViolations([arrival(2), arrival(1)], [1, 2], false),
  );
  itRefuses('another order', /1 came too late/, () => findArrivalViolations([arrival(2), arrival(1)], [1, 2], true));
  itRefuses('a lost message', /2 is lost/, () => findArrivalViolations([arrival(1)], [1, 2], true));
  itRefuses('a repetition with another id', /another id/, () =>
    findArrivalViolations([arrival(1), arrival(1, 'other')], [1], true),
  );
  itRefuses('two messages with one id', /same id/, () =>
    findArrivalViolations([arrival(1), arrival(2, '1')], [1, 2], true),
  );

  it('rejects counters that do not add up, or are negative', () => {
    const dropped = { refused: 1, 'too-large': 0, attempts: 0, mapping: 0, 'queue-limit': 0, damaged: 0 };
    const right = { taken: 4, delivered: 1, waiting: 1, inFlight: 1, dropped, repeated: 9 };
    assert.deepEqual([right, { ...right, taken: 5 }, { ...right, delivered: 3, waiting: -1 }].map(addsUp), [
      true,
      false,
      false,
    ]);
  });
});

function arrival(value: number, id = String(value)): Arrival {
  const text = String(value);
  const packet = { cmd: 'publish', topic: 't', payload: text, qos: 1, dup: false, retain: false } as const;
  return { target: 'cloud', atMs: 0, from: 'a', id, text, packet };
}
