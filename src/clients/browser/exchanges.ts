/**
 * The requests of the browser client on its WebSocket, with their timeouts and cancellation. Streams have flow control:
 * the node sends only as many items as the client has granted *credit* for.
 */
import type { CancelToken } from '../../base/cancel.ts';
import { ClusterError } from '../../base/errors.ts';
import { findGivenDurationMs } from '../../config/units.ts';
import { optionError } from '../../base/option-checks.ts';
import type { BrowserCallOptions } from './client-types.ts';
import type { Receiver, SocketLink } from './socket-link.ts';

/** Time added to the local timeout, so that the node's own timeout, whose error is more informative, fires first. */
const graceMs = 1000;
/** Number of items after which more credit is granted. It is half of what the node may send ahead. */
const creditStep = 32;

/** The options of a request, with the timeout in milliseconds only. */
type SentOptions = Omit<BrowserCallOptions, 'timeout' | 'timeoutMs'> & {
  readonly timeout: undefined;
  readonly timeoutMs: number | undefined;
};

/** Sends a request that has one response. */
export function requestOnce<T>(link: SocketLink, request: object, options: BrowserCallOptions = {}): Promise<T> {
  return new Promise((resolve, fail) => {
    startRequest(
      link,
      request,
      { ...options, timeout: undefined, timeoutMs: findTimeoutMs(options) ?? 10_000 },
      // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the request decides the type of its response
      { take: ({ value }) => resolve(value as T), fail },
    );
  });
}

/**
 * Sends a request that has a stream of responses, and grants credit as they are read. `closed` ends it without an
 * error.
 */
export async function* requestStream(
  link: SocketLink,
  request: object,
  closed: CancelToken,
  options: BrowserCallOptions = {},
): AsyncGenerator {
  const queue: (ClusterError | { readonly type: string; readonly value: unknown })[] = [];
  let wake: (() => void) | undefined;
  const enqueue = (message: (typeof queue)[number]): void => {
    queue.push(message);
    wake?.();
  };
  const waitForMessage = (resolve: () => void): void => void (wake = resolve);
  const { id, stop } = startRequest(
    link,
    request,
    { ...options, timeout: undefined, timeoutMs: findTimeoutMs(options) },
    { take: enqueue, fail: enqueue },
  );
  closed.listen(() => enqueue({ type: 'end', value: undefined }));
  try {
    for (let count = 1; ; count += 1) {
      if (queue.length === 0) await new Promise<void>(waitForMessage);
      const next = options.signal?.aborted === true ? createCancelledError() : queue.shift();
      if (next instanceof ClusterError) throw next;
      if (next?.type !== 'item') return;
      if (count % creditStep === 0) link.send({ type: 'more', id, count: creditStep });
      yield next.value;
    }
  } finally {
    stop();
  }
}

/** Sends a request, and passes its messages and its failure to `receiver`. The returned `stop` cancels it. */
function startRequest(
  link: SocketLink,
  request: object,
  { signal, ...options }: SentOptions,
  receiver: Receiver,
): { id: number; stop: () => void } {
  if (signal?.aborted === true) throw createCancelledError();
  const stop = (): void => {
    clearTimeout(timer);
    signal?.removeEventListener('abort', abort);
    link.cancel(id);
  };
  const fail = (error: ClusterError): void => {
    stop();
    receiver.fail(error);
  };
  const abort = (): void => fail(createCancelledError());
  const take: Receiver['take'] = (message) => {
    if (message.type === 'result') {
      // Remove the receiver first, so that `stop` sends no cancellation for a finished request.
      link.forget(id);
      stop();
    }
    receiver.take(message);
  };
  const id = link.open({ ...options, ...request }, { take, fail });
  const { timeoutMs } = options;
  const expire = (): void => fail(new ClusterError('deadline-exceeded', `no response within ${timeoutMs} ms`));
  const timer = timeoutMs === undefined ? undefined : setTimeout(expire, Math.min(timeoutMs + graceMs, 2 ** 31 - 1));
  signal?.addEventListener('abort', abort);
  return { id, stop };
}

function findTimeoutMs({ timeout, timeoutMs }: BrowserCallOptions): number | undefined {
  if (timeout === undefined) return timeoutMs;
  const ms = timeoutMs === undefined ? findGivenDurationMs(timeout) : undefined;
  if (ms === undefined) throw optionError('option timeout', 'give one time with a unit, such as 2s', timeout);
  return Math.ceil(ms);
}

function createCancelledError(): ClusterError {
  return new ClusterError('cancelled', 'the signal was aborted');
}
