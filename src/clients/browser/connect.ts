import type { BusEvent } from '../../cluster/bus/api.ts';
import type { ContractMethods, ServiceContract } from '../../cluster/rpc/contract.ts';
import { base64ToBytes } from '../../base/base64.ts';
import type { CancelToken } from '../../base/cancel.ts';
import { closableGenerator, readUntil } from '../../base/closable-items.ts';
import { ClusterError, readField } from '../../base/errors.ts';
import { checkFunction, optionError } from '../../base/option-checks.ts';
import { type Backoff, retryDelayMs } from '../../base/time/backoff.ts';
import { checkOptionNames } from '../../config/option-names.ts';
import type {
  BrowserCallOptions,
  BrowserClient,
  BrowserOptions,
  BrowserService,
  BrowserState,
} from './client-types.ts';
import { requestStream, requestOnce } from './exchanges.ts';
import { createHistory } from './history.ts';
import { SocketLink } from './socket-link.ts';

/**
 * Connects to the console of a node, or to the first of several that responds. A URL may be relative to the page.
 * Rejects with `unavailable` or `unauthorized`. After that, the client reconnects automatically.
 *
 * @example
 * const client = await connect('http://127.0.0.1:7780');
 * client.subscribe('/device/**', ({ topic, value }) => show(topic, value));
 */
export async function connect(urls: string | readonly string[], options: BrowserOptions = {}): Promise<BrowserClient> {
  checkOptionNames(options, new Set(['user', 'password', 'token', 'onState', 'onError', 'WebSocket']), 'connect');
  const globals: Pick<BrowserOptions, 'WebSocket'> = globalThis;
  const Socket = options.WebSocket ?? globals.WebSocket;
  if (Socket === undefined) throw optionError('WebSocket', 'give a class, such as that of the package ws', Socket);
  const { user, password, token } = options;
  const credentials = async (): Promise<object> => ({
    user,
    password,
    token: typeof token === 'function' ? await token() : token,
  });
  const addresses = [urls].flat().map(toSocketUrl);
  if (addresses.length === 0) throw new ClusterError('invalid-options', 'give at least one URL');
  let attemptCount = 0;
  const dial = (): SocketLink =>
    new SocketLink(new Socket(addresses[attemptCount++ % addresses.length] ?? ''), credentials);
  for (;;) {
    const link = dial();
    try {
      await link.ready;
      return new Client(link, dial, options);
    } catch (error) {
      if (attemptCount === addresses.length || link.error?.code === 'unauthorized') throw error;
    }
  }
}

function toSocketUrl(url: string): string {
  const page = readField(readField(globalThis, 'location'), 'href');
  const base = typeof page === 'string' ? page : undefined;
  if (!/^(?:http|ws)s?:\/\//.test(url) && (base === undefined || !/^[./]/.test(url))) {
    throw optionError('the URL', 'give that of the console, such as http://127.0.0.1:7780', url);
  }
  const { origin, pathname } = new URL(url, base);
  return `${origin.replace(/^http/, 'ws')}${pathname.replace(/\/?(?:api\/socket)?$/, '/api/socket')}`;
}

const waitNames = ['timeout', 'timeoutMs', 'signal'];
const backoff: Backoff = { backoffMs: 250, backoffMaxMs: 10_000 };
const jitterRandom = { below: (bound: number): number => Math.floor(Math.random() * bound) };

/**
 * The browser client after its first successful login. It uses one `SocketLink` at a time, and replaces it when it
 * ends.
 *
 * States:
 * - `connected`: requests are sent on the current link.
 * - `reconnecting`: the link has ended, and the URLs are dialed in turn with backoff. Requests fail immediately, and
 *   are never queued or resent.
 * - `closed`: final, after `close()` or when a reconnect is refused with `unauthorized`.
 *
 * Only subscriptions outlive a link. Each is attached again after a reconnect, and then reports a gap of unknown size.
 */
class Client implements BrowserClient {
  state: BrowserState = 'connected';
  readonly #dial: () => SocketLink;
  readonly #options: BrowserOptions;
  readonly #subscriptions = new Set<{ attach(): void; stop(): void }>();
  #link: SocketLink;
  /** Number of links that have ended since the last successful login. It sets the backoff. */
  #failures = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(link: SocketLink, dial: () => SocketLink, options: BrowserOptions) {
    this.#link = link;
    this.#dial = dial;
    this.#options = options;
    link.onEnd = (error) => this.#onEnd(error);
    if (link.error !== undefined) this.#onEnd(link.error);
  }

  readonly subscribe: BrowserClient['subscribe'] = (topic, handler, options = {}) => {
    checkFunction('the handler', handler);
    checkOptionNames(options, new Set(['onGap', 'signal']), 'client.subscribe');
    if (this.state === 'closed') throw this.#notConnected();
    let settleReady: ((error?: ClusterError) => void) | undefined;
    const readyOutcome = new Promise<ClusterError | undefined>((resolve) => void (settleReady = resolve));
    // `hasGap` is true once events may have been missed, because the subscription was without a connection.
    let [hasGap, isReadyAwaited] = [this.state !== 'connected', false];
    let detach: (() => void) | undefined;
    const stop = (): void => {
      this.#subscriptions.delete(subscription);
      options.signal?.removeEventListener('abort', stop);
      detach?.();
      settleReady?.(new ClusterError('cancelled', 'the subscription was stopped'));
    };
    const attach = (): void => {
      const link = this.#link;
      const id = link.open(
        { type: 'subscribe', topic },
        {
          take: ({ type, value, count }) => {
            if (type === 'result') settleReady?.();
            // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- the node sends an event as the value
            if (type === 'event') this.#runUserCode(() => handler(value as BusEvent));
            // Besides events, the node sends `gap` when it has dropped some, and `result` to confirm the subscription.
            // If that confirmation follows a reconnect, report a gap too, because events were missed in between.
            else if (type === 'gap' || hasGap) this.#runUserCode(() => options.onGap?.(count));
          },
          fail: (error) => {
            // If the whole link has ended, the subscription is attached again later. Otherwise the node has refused it.
            if (link.error !== undefined) hasGap = true;
            else {
              settleReady?.(error);
              stop();
              // Report the error unless a caller of `ready` receives it.
              if (hasGap || !isReadyAwaited) this.#report(error);
            }
          },
        },
      );
      detach = () => link.cancel(id);
    };
    const subscription = { attach, stop };
    if (this.state === 'connected') attach();
    this.#subscriptions.add(subscription);
    if (options.signal?.aborted === true) stop();
    else options.signal?.addEventListener('abort', stop);
    const ready = async (): Promise<void> => {
      isReadyAwaited = true;
      const error = await readyOutcome;
      if (error !== undefined) throw error;
    };
    return { ready, stop, [Symbol.dispose]: stop };
  };

  readonly publish: BrowserClient['publish'] = async (topic, value, options) =>
    requestOnce(this.#requireLink('publish', options, 'headers', 'key'), { ...options, type: 'publish', topic, value });

  readonly request: BrowserClient['request'] = async (topic, value, options) =>
    requestOnce(
      this.#requireLink('request', options, 'headers', 'key', ...waitNames),
      { type: 'request', topic, value },
      options,
    );

  readonly call: BrowserClient['call'] = async (service, method, input, options) => {
    const link = this.#requireLink('call', options, 'node', 'version', ...waitNames, 'idempotencyKey');
    const type = options?.idempotencyKey === undefined ? 'call' : 'keyed-call';
    return requestOnce(link, { type, service, method, input }, options);
  };

  readonly history = createHistory(this);

  stream(service: string, method: string, input?: unknown, options?: BrowserCallOptions): AsyncGenerator {
    return closableGenerator((closed) => this.#readMany({ type: 'stream', service, method, input }, closed, options));
  }

  async *#readMany(request: object, closed: CancelToken, options?: BrowserCallOptions): AsyncGenerator {
    yield* requestStream(
      this.#requireLink('stream', options, 'node', 'version', ...waitNames),
      request,
      closed,
      options,
    );
  }

  service<Methods extends ContractMethods>({
    name,
    version,
    methods,
  }: ServiceContract<Methods>): BrowserService<Methods> {
    const entries = Object.entries(methods).map(
      ([
        method,
        {
          kind,
          options: { raw },
        },
      ]) => {
        // A `raw` method returns bytes, which JSON carries as `{ base64 }`.
        const decodeResult = (value: unknown): unknown =>
          raw === true && value !== undefined ? base64ToBytes(String(readField(value, 'base64'))) : value;
        const run = (input: unknown, options?: BrowserCallOptions): unknown =>
          kind === 'stream'
            ? mapItems(this.stream(name, method, input, { ...options, version }), decodeResult)
            : this.call(name, method, input, { ...options, version }).then(decodeResult);
        return [method, run];
      },
    );
    return Object.fromEntries(entries);
  }

  close(): void {
    this.#close(undefined);
  }

  [Symbol.dispose](): void {
    this.close();
  }

  #close(error: ClusterError | undefined): void {
    if (this.state === 'closed') return;
    clearTimeout(this.#timer);
    this.#setState('closed', error);
    this.#link.end(new ClusterError('stopped', 'the client was closed'));
    for (const subscription of this.#subscriptions) subscription.stop();
    if (error !== undefined && this.#options.onState === undefined) this.#report(error);
  }

  /**
   * Handles the end of a link by scheduling a reconnect. If a working link ends with `unauthorized`, its login may just
   * have expired, so the client reconnects with the current token or cookie. If that reconnect is refused too, it
   * closes.
   */
  #onEnd(error: ClusterError): void {
    if (this.state === 'closed' || (this.state === 'reconnecting' && error.code === 'unauthorized')) {
      this.#close(error);
      return;
    }
    const pauseMs = retryDelayMs(backoff, this.#failures++, jitterRandom);
    this.#timer = setTimeout(() => this.#runUserCode(() => this.#reconnect()), pauseMs);
    if (this.state === 'connected') this.#setState('reconnecting', error);
  }

  async #reconnect(): Promise<void> {
    try {
      this.#link = this.#dial();
    } catch (error) {
      // A browser refuses some URLs synchronously, such as unencrypted ones on an HTTPS page.
      this.#onEnd(ClusterError.from(error, 'unavailable'));
      throw error;
    }
    const link = this.#link;
    link.onEnd = (error) => this.#onEnd(error);
    await Promise.allSettled([link.ready]);
    if (link.error !== undefined) return;
    this.#failures = 0;
    for (const subscription of this.#subscriptions) this.#runUserCode(() => subscription.attach());
    this.#setState('connected', undefined);
  }

  #setState(state: BrowserState, error: ClusterError | undefined): void {
    this.state = state;
    this.#runUserCode(() => this.#options.onState?.(state, error));
  }

  /** Validates the option names, and returns the link. Throws if the client is not connected. */
  #requireLink(method: string, options: object | undefined, ...names: string[]): SocketLink {
    if (options !== undefined) checkOptionNames(options, new Set(names), `client.${method}`);
    if (this.state !== 'connected') throw this.#notConnected();
    return this.#link;
  }

  #notConnected(): ClusterError {
    return new ClusterError(this.state === 'closed' ? 'stopped' : 'unavailable', `the client is ${this.state}`, {
      ran: false,
    });
  }

  /** Runs the page's code and reports its errors, so that they reach no other handler. */
  #runUserCode(run: () => unknown): void {
    new Promise((resolve) => resolve(run())).catch((error: unknown) =>
      this.#report(ClusterError.from(error, 'handler-failed')),
    );
  }

  #report(error: ClusterError): void {
    // oxlint-disable-next-line no-console -- a page has no other log
    (this.#options.onError ?? console.error)(error);
  }
}

function mapItems(items: AsyncIterable<unknown>, read: (item: unknown) => unknown): AsyncGenerator {
  return closableGenerator(async function* (closed) {
    for await (const item of readUntil(closed, items)) yield read(item);
  });
}
