import type { RolloutDeviceState } from '../../../../src/features/rollouts/api.ts';
import { type DeviceOutcome, RolloutChecker } from './rollout-checker.ts';
import { itAccepts, itRefuses } from '../../checker-cases.ts';

describe('testing/scenarios/rollouts/rollout-checker', () => {
  itAccepts('a repeated order, and new ones after an end and a deadline', () =>
    judge((checker) => {
      checker.onOrder('a', 'x', 0);
      checker.onProgress('a');
      checker.onEnd('a');
      checker.onOrder('b', 'x', 1);
      checker.onOrder('c', 'x', 101);
      end(checker, 'done', 'updated');
    }),
  );
  itAccepts('a halt in the first wave', () => judge((checker) => checker.checkHalted({ state: 'halted', wave: 1 }, 1)));
  itRefuses('another id', /order y after x/, () => judge((checker) => checker.onOrder('a', 'y', 0)));
  itRefuses('an order after progress', /after its progress/, () =>
    judge((checker) => {
      checker.onProgress('a');
      checker.onOrder('a', 'x', 0);
    }),
  );
  itRefuses('too many at once', /2 devices had an order at once/, () =>
    judge((checker) => checker.onOrder('b', 'x', 99)),
  );
  itRefuses('a forgotten device', /b was forgotten/, () => judge((checker) => end(checker, 'failed', 'failed', 'b')));
  itRefuses('a needless order', /a version that it had/, () => judge((checker) => end(checker, 'done', 'had')));
  itRefuses('a false success', /a is done, but/, () => judge((checker) => end(checker, 'done', 'failed')));
  itRefuses('a false failure', /a is failed, but/, () => judge((checker) => end(checker, 'failed', 'updated')));
  itRefuses('no end', /running and not done/, () =>
    judge((checker) => checker.checkDone({ state: 'running' }, [], new Map())),
  );
  itRefuses('a device in two rows', /listed twice/, () => {
    const row = { device: 'a', state: 'done' } as const;
    return judge((checker) => checker.checkDone({ state: 'done' }, [row, row], new Map()));
  });
  itRefuses('a late halt', /in wave 2/, () => judge((checker) => checker.checkHalted({ state: 'halted', wave: 2 }, 1)));
  itRefuses('orders beyond the first wave', /first wave has 0/, () =>
    judge((checker) => checker.checkHalted({ state: 'halted', wave: 1 }, 0)),
  );
});

function judge(play: (checker: RolloutChecker) => void): readonly string[] {
  const checker = new RolloutChecker({ atOnce: 1, timeoutMs: 100 });
  checker.onOrder('a', 'x', 0);
  play(checker);
  return checker.faults;
}

function end(checker: RolloutChecker, state: RolloutDeviceState, truth: DeviceOutcome, device = 'a'): void {
  checker.checkDone({ state: 'done' }, [{ device, state }], new Map([[device, truth]]));
}
