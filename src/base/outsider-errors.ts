import type { Clock } from './clock.ts';
import { addMarks, marksOf } from './error-marks.ts';
import { type ErrorRecord, errorToLines } from './error-record.ts';
import { ClusterError, errorText, readField, withoutCode } from './errors.ts';
import { thrownToStack } from './handler-bugs.ts';
import { withoutUndefined } from './option-checks.ts';
import type { LogFields, Logger } from './logger.ts';
import { describeUnexpected, findLogId, findUnexpected, toLogId, wrapperCodes } from './unexpected-errors.ts';

const periodMs = 60_000;
/** Maximum number of different errors that are logged per period. The message of a further one says that it is not. */
const hiddenErrorsMax = 100;

/** The classes of errors that a job throws on purpose. */
const deliberateNames: ReadonlySet<string> = new Set(['ClusterError', 'UnrecoverableError', 'RetryLaterError']);

/**
 * Prepares errors for *outsiders*: clients of HTTP, WebSocket and RSocket, and edges. They get no cause and no stack, and
 * a log id in place of the message of an unexpected error. That message is logged here, because the node of the handler
 * logs only one for each stack, and may not know log ids. See docs/decisions/0203-errors-for-outsiders.md.
 */
export class OutsiderErrors {
  readonly #clock: Pick<Clock, 'now' | 'wallMs'>;
  readonly #logger: Logger;
  readonly #exposeStacks: boolean;
  /** The log ids of the errors that were logged in this period. A client that polls or retries adds no line. */
  readonly #logged = new Map<string, string>();
  #periodStartMs = -Infinity;

  constructor(clock: Pick<Clock, 'now' | 'wallMs'>, logger: Logger, exposeStacks: boolean) {
    this.#clock = clock;
    this.#logger = logger;
    this.#exposeStacks = exposeStacks;
  }

  /** Returns the error that an outsider gets in place of a thrown value. */
  hide(thrown: unknown): ClusterError {
    const error = ClusterError.from(thrown, 'internal');
    if (this.#exposeStacks || error.cause === undefined) return error;
    const { code, node, ran, cause } = error;
    const context = withoutUndefined({ node, ran, details: error.details });
    const unexpected = findUnexpected(error);
    if (unexpected === undefined) {
      return addMarks(new ClusterError(code, withoutCode(errorText(error)), context), marksOf(error));
    }
    // An error that arose in this node outside of a handler has not been logged yet.
    const stack = code === 'internal' && node === undefined ? thrownToStack(cause) : {};
    const { logId, message } = this.#log(unexpected.logId, errorText(error), { node, ...stack });
    const details = withoutUndefined({ logId, idempotency: readField(error.details, 'idempotency') });
    return addMarks(new ClusterError(code, message, { ...context, details }), marksOf(error));
  }

  /** Like `hide`, for the stored error of a job. `fields` name the run in the log. */
  hideRecord(record: ErrorRecord, fields: LogFields): ErrorRecord {
    if (this.#exposeStacks) return record;
    const { name, code } = record;
    // A shortened record has its code only in the message.
    const isWrapper = wrapperCodes.has(/^\[([a-z-]+)\] /.exec(record.message)?.[1] ?? '');
    if (deliberateNames.has(name) && !isWrapper) return { name, message: record.message, ...(code && { code }) };
    const handlerStack = errorToLines(record).join('\n');
    const { message } = this.#log(findLogId(record), record.message, { ...fields, handlerStack });
    return { name: 'ClusterError', code: 'handler-failed', message: `[handler-failed] ${message}` };
  }

  /** Logs an unexpected error, and returns what the outsider is told. `stackId` is the log id of its stack. */
  #log(stackId: string | undefined, error: string, fields: LogFields): { logId: string | undefined; message: string } {
    const nowMs = this.#clock.now();
    if (nowMs - this.#periodStartMs >= periodMs) {
      this.#periodStartMs = nowMs;
      this.#logged.clear();
    }
    const key = `${stackId} ${error.slice(0, 1000)}`;
    let logId = this.#logged.get(key);
    if (logId === undefined && this.#logged.size === hiddenErrorsMax) {
      const rest = stackId === undefined ? '' : `; similar ones may have the log id ${stackId}`;
      return { logId: stackId, message: `an unexpected error occurred, and there are too many to log it${rest}` };
    }
    if (logId === undefined) {
      logId = stackId ?? toLogId(`${this.#clock.wallMs()} ${this.#logged.size}`);
      this.#logged.set(key, logId);
      // With `blame`, the default logger adds no limit of its own.
      const text = 'a client got only the log id of an unexpected error';
      this.#logger.error(text, { logId, ...fields, blame: 'server', error });
    }
    return { logId, message: describeUnexpected(logId) };
  }
}
