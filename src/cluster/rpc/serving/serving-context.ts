import type { Clock } from '../../../base/clock.js';
import type { LiveList } from '../../../base/collections/live-list.js';
import type { TimerWheel } from '../../../base/time/timer-wheel.js';
import type { Usage } from '../../access/usage.js';
import type { CallScope } from '../call-scope.js';
import type { ResponseStore } from '../idempotency-key.js';
import type { ServerErrorLog } from '../server-errors.js';
import type { ServerInterceptor } from '../service-types.js';
import type { TurnClock } from '../turn-clock.js';
import type { ServedMethod } from './registration.js';
import type { ServedCall } from './served-call.js';

/** State shared by all calls that this node serves. */
export interface ServingContext {
  readonly clock: Clock;
  /** A clock that reuses one reading of the time for a burst of calls, which is cheaper. */
  readonly cachedClock: TurnClock;
  readonly scope: CallScope;
  readonly interceptors: readonly ServerInterceptor[];
  readonly deadlines: TimerWheel;
  readonly activeCalls: LiveList<ServedCall>;
  /** Accounts the memory of handlers that outlive their call, and of the outgoing items of streams. */
  readonly usage?: Pick<Usage, 'lateHandlers' | 'holdItems'> | undefined;
  /** Store of the responses for idempotency keys. While it is undefined, calls with a key are rejected. */
  responseStore?: ResponseStore;
  /** Number of items that the caller of a channel may send in advance. */
  readonly inputWindow: number;
  /** Counts items that a source discarded because the caller was too slow. */
  onItemsDropped(count: number): void;
  /** Called when a call has ended, so that a stopping node can wait for the last one. */
  onCallEnded(): void;
  /** Called with 1 when a handler of the program outlives its call, and with -1 when that handler ends. */
  countLate(change: 1 | -1): void;
  /** Reports the failure of a one-way call, of which the caller will not learn. */
  oneWayFailed(method: ServedMethod, error: unknown): void;
  /** Reports any other error that a handler threw, also after its call had ended. */
  onHandlerError(method: ServedMethod, error: unknown): void;
  readonly serverErrors: ServerErrorLog;
}
