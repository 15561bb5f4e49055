import assert from 'node:assert/strict';
import { toMonotonicMs } from '../../../../src/base/clock.ts';
import { SuspectNotices } from '../../../../src/cluster/membership/machine/suspect-notices.ts';
import { Suspicions } from '../../../../src/cluster/membership/machine/suspicion.ts';
import { resolveSwimOptions } from '../../../../src/cluster/membership/machine/swim-options.ts';

describe('the notices to a suspect', () => {
  const options = resolveSwimOptions({ suspicionMinMs: 4000 });
  let suspicions: Suspicions;
  let notices: SuspectNotices;

  beforeEach(() => {
    suspicions = new Suspicions(options);
    notices = new SuspectNotices(options, suspicions);
  });

  function accuse(slot: number): void {
    const open = suspicions.find(slot);
    notices.schedule(open ?? suspicions.start(toMonotonicMs(0), { slot, incarnation: 0 }, { members: 5 }));
  }

  function takeTimes(): number[] {
    const times: number[] = [];
    while (Number.isFinite(notices.nextAt)) {
      const now = toMonotonicMs(notices.nextAt);
      notices.tick(now, () => times.push(now));
    }
    return times;
  }

  it('are sent ten times before the earliest suspicion timeout, however often it is accused', () => {
    accuse(1);
    assert.deepEqual(takeTimes(), [1600, 1800, 2000, 2200, 2400, 2600, 2800, 3000, 3200, 3400]);
    accuse(1);
    assert.deepEqual(takeTimes(), []);
  });

  it('end with the suspicion', () => {
    accuse(1);
    suspicions.close(1);
    assert.deepEqual(takeTimes(), []);
  });

  it('are postponed by a stall, like the suspicion timeout', () => {
    accuse(1);
    suspicions.postponeDeadlines(5000);
    assert.equal(takeTimes()[0], 6600);
  });

  it('go to at most 32 suspects at a time, and to another when it is accused again', () => {
    for (let slot = 1; slot <= 100; slot += 1) accuse(slot);
    assert.equal(takeTimes().length, 320);
    accuse(100);
    assert.equal(takeTimes().length, 10);
  });
});
