/**
 * Tells the errors that a handler means as its response from those that show a problem on the server's side: a wrong
 * output, or the failure of a call that the handler has made. Such an error may have a code like `invalid-value`, which
 * would otherwise blame the request. The places where these errors arise record them here, and the serving node looks
 * them up when a call fails.
 */
import type { Clock } from '../../base/clock.ts';
import { addMarks, type ErrorMarks, isServerError, marksOf } from '../../base/error-marks.ts';
import { ClusterError, type ErrorCode, isError, readField } from '../../base/errors.ts';
import { isTransient } from '../../base/failures.ts';
import type { Logger } from '../../base/logger.ts';
import { KeyLimit } from '../../base/time/rate-limit.ts';
import { isSystemService } from '../access/system-names.ts';
import { invalidEventKey } from '../bus/event-conversion.ts';
import type { ServedMethod } from './serving/registration.ts';

type Cause = 'wrong-output' | 'failed-call' | 'invalid-event';

const causes = new WeakMap<Error, Cause>();

const logMessages: Readonly<Record<Cause, string>> = {
  'wrong-output': 'a handler returned a value that does not fit its contract, or cannot be sent',
  'failed-call': 'a handler failed because a call that it made has failed',
  'invalid-event': 'a handler tried to publish an event that does not fit its definition',
};

/** The codes with which a node rejects a call that is wrong, before any handler runs. */
const wrongCallCodes: ReadonlySet<ErrorCode> = new Set<ErrorCode>([
  'invalid-value',
  'too-large',
  'incompatible',
  'call-depth',
]);

/** Records that validating or encoding a handler's output threw this. Returns it. */
export function noteWrongOutput(thrown: unknown): unknown {
  // Anything else is a bug in a schema, which is logged like one in the handler.
  if (thrown instanceof ClusterError) causes.set(thrown, 'wrong-output');
  return thrown;
}

/**
 * Records the error with which a call to `service` ends, in case a handler made the call and lets the error escape.
 * Returns the error. Built-in services are skipped: their errors are results of the library's own functions.
 * `hasRunOut` says that the call has used up its retries.
 */
export function noteFailedCall(service: string, error: ClusterError, hasRunOut = false): ClusterError {
  if (isSystemService(service)) return error;
  noteFailedRequest(error);
  return hasRunOut && isTransient(error) ? addMarks(error, { retried: true }) : error;
}

/** Like `noteFailedCall`, for a request on the bus. */
export function noteFailedRequest(thrown: unknown): unknown {
  if (thrown instanceof ClusterError && thrown.code !== 'cancelled' && !isResponse(thrown)) {
    causes.set(thrown, 'failed-call');
  }
  return thrown;
}

function findCause(thrown: unknown): Cause | undefined {
  if (!isError(thrown)) return undefined;
  return invalidEventKey in thrown ? 'invalid-event' : causes.get(thrown);
}

/** True if the handler that was called has thrown the error. It keeps its meaning when it is passed on. */
function isResponse(error: ClusterError): boolean {
  const isDeclared = typeof readField(error.details, 'code') === 'string';
  if (isDeclared) return true;
  if (error.node === undefined || isTransient(error)) return false;
  return error.ran === true || !wrongCallCodes.has(error.code);
}

/** The marks that an error gets when a handler of the program fails with it. */
export function findMarksAtServer(error: ClusterError): ErrorMarks {
  return findCause(error) !== undefined ? { ...marksOf(error), blame: 'server' } : marksOf(error);
}

/** Marks and logs the server errors of one node. */
export class ServerErrorLog {
  readonly #clock: Clock;
  readonly #logger: Logger;
  /**
   * One bug can fail every call, so each method logs each code at most once a minute. The default logger
   * recognizes these lines by their field `blame`, and adds no limit of its own.
   */
  readonly #limit = new KeyLimit(60_000, 4096);

  constructor(clock: Clock, logger: Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Called with each error that a handler's call ends with, before it is sent. `error` is made from `thrown`. */
  report({ service, name: method, isForwarder }: ServedMethod, error: ClusterError, thrown: unknown): void {
    const cause = findCause(thrown);
    if (cause === undefined || isServerError(error) || isSystemService(service)) return;
    // A forwarded call is the client's own, so its failure means the same as without the forwarding.
    if (cause === 'failed-call' && isForwarder === true) return;
    addMarks(error, { blame: 'server' });
    if (this.#limit.take(`${service} ${method} ${cause} ${error.code}`, this.#clock.now())) {
      this.#logger.error(logMessages[cause], { service, method, blame: 'server', error });
    }
  }
}
