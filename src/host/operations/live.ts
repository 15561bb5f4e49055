import type { CancelToken } from '../../base/cancel.ts';
import type { Clock } from '../../base/clock.ts';
import { findDataError } from '../../base/data.ts';
import { type ErrorMarks, isServerError } from '../../base/error-marks.ts';
import { ClusterError, withoutCode } from '../../base/errors.ts';
import { toJson } from '../../base/plain-json.ts';
import { sleep } from '../../base/time/waiting.ts';

/**
 * Sends server-sent events until `end` is cancelled. `send` returns false when the client is slower than the events.
 * `hide` prepares an error for the client. The console passes it to every operation.
 */
export type SendEvents = (
  send: (text: string) => boolean,
  end: CancelToken,
  hide?: (error: unknown) => ClusterError,
) => Promise<void>;

/**
 * A response of server-sent events, which continues until the client disconnects. `Item` is the data of its main event.
 */
export class Live<Item> {
  /** Never set. It carries the type. */
  declare readonly item?: Item;
  readonly run: SendEvents;
  /**
   * True if the operation limits its own open responses, so that they do not count toward the limit of live viewers.
   */
  readonly hasOwnLimit?: boolean | undefined;

  constructor(run: SendEvents, { hasOwnLimit = false } = {}) {
    this.hasOwnLimit = hasOwnLimit;
    this.run = run;
  }
}

/** The `events` description of an operation that responds with `liveItems`. */
export const itemEvents = 'An event `item` for each item, and then `end` or `failed`';

const slowClientPauseMs = 20;

/** Sends the events `item`, and then `end` or `failed`. It reads the items no faster than the client does. */
export function liveItems<Item>(clock: Clock, open: (cancel: CancelToken) => AsyncIterable<Item>): Live<Item> {
  return new Live(async (send, end, hide) => {
    const write = async (name: string, data: unknown): Promise<void> => {
      const text = toMessage(name, data);
      while (!end.cancelled && !send(text)) {
        await sleep(clock, slowClientPauseMs);
      }
    };
    try {
      for await (const item of open(end)) await write('item', item);
      await write('end', null);
    } catch (error) {
      await write('failed', errorToBody(hide?.(error) ?? error));
    }
  });
}

/** Formats one server-sent event. */
export function toMessage(name: string, data: unknown): string {
  return jsonToMessage(name, toJson(data));
}

/** Formats one server-sent event whose data is already JSON. */
export function jsonToMessage(name: string, json: string): string {
  return `event: ${name}\ndata: ${json}\n\n`;
}

type ErrorBody = Pick<ClusterError, 'code' | 'message' | 'details' | 'ran'> & Pick<ErrorMarks, 'blame'>;

/**
 * Returns the fields of an error that are sent to a client. `ran` says whether the failed request was executed. `blame`
 * marks an error of the server, because a stream has no status left to show that.
 */
export function errorToBody(error: unknown): ErrorBody {
  const { code, message, details, ran } = ClusterError.from(error, 'internal');
  // A local handler can put anything in `details`, such as a circular object.
  return {
    code,
    message: withoutCode(message),
    details: findDataError(details) === undefined ? details : undefined,
    ran,
    ...(isServerError(error) && { blame: 'server' }),
  };
}
