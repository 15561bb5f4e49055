import { type CustomTransportStrategy, type MessageHandler, Server } from '@nestjs/microservices';
import { catchError, finalize, lastValueFrom, map, Observable, of } from 'rxjs';
import type { CallContext } from '../../cluster/rpc/service-types.ts';
import { notExecuted } from '../../cluster/rpc/not-executed.ts';
import { withOverflow } from '../../cluster/rpc/sources.ts';
import { ClusterError } from '../../base/errors.ts';
import { waitMaxMs } from '../../base/limits.ts';
import { Listeners } from '../../base/listeners.ts';
import { waitUntil } from '../../base/time/waiting.ts';
import type { Given, Resolved } from '../../config/field.ts';
import { choice, count, duration, either, text } from '../../config/kinds.ts';
import { methodOptions } from '../../config/method-options.ts';
import type { ClusterNode } from '../../node/cluster-node.ts';
import type { BusEvent, SubscribeOptions } from '../../cluster/bus/api.ts';
import { patternToContract, patternToTopic, toJsonData } from './message-patterns.ts';
import { nodeField } from './node-field.ts';

const serverOptions = methodOptions({
  /** A running node. Closing the server does not stop it. */
  node: nodeField,
  /** Servers with the same group share events: one of them gets each event. @defaultValue every server gets every event */
  group: text(),
  /**
   * Maximum number of handlers of one pattern that run concurrently. Further events wait, and those of other patterns
   * can overtake them. The TCP transport of NestJS starts each handler when its event arrives. The default does the
   * same for any ordinary burst, and still bounds the memory of handlers that hang.
   */
  concurrency: either([count(), choice([Number.POSITIVE_INFINITY])], {
    defaultValue: 100_000,
    aliases: ['concurrencyMax'],
    expected: 'an integer of at least 1',
  }),
  /**
   * Maximum number of events that wait for the handler of one pattern, from 1 to 10,000,000. Beyond it, the oldest are
   * dropped and the node logs a warning.
   * @defaultValue as many as fit into the memory of the queue
   */
  queueMax: count({ max: 10_000_000 }),
  /** How long `close` waits for the handlers. */
  gracePeriodMs: duration({ min: 0, max: waitMaxMs, defaultValue: '10s' }),
  /** The option of NestJS's own transports. This one always closes gracefully. */
  gracefulShutdown: choice([true], { isOld: true }),
});

/** Options of `ScalebusServer`. */
export interface ScalebusServerOptions extends Given<typeof serverOptions> {}

type StartHook = (transportId: symbol, context: unknown, done: () => Promise<void>) => unknown;
type EndHook = (transportId: symbol, context: unknown) => void;

/**
 * Maximum number of responses to one message that are buffered for a slow caller. An Observable has no backpressure.
 */
const responsesMax = 65_536;

/** The strategy that serves `@MessagePattern` as calls and `@EventPattern` as subscriptions. */
export class ScalebusServer extends Server implements CustomTransportStrategy {
  override transportId: symbol = Symbol.for('scalebus');
  readonly #options: Resolved<typeof serverOptions>;
  /** Each function makes one pattern take no new work. */
  readonly #closers: (() => void)[] = [];
  readonly #subscriptions: ReturnType<ClusterNode['bus']['subscribe']>[] = [];
  readonly #progress = new Listeners<void>();
  /** Number of messages and events between their start hook and their end hook. */
  #runningCount = 0;
  #closing: Promise<void> | undefined;
  #onStart: StartHook = (_transportId, _context, done) => done();
  #onEnd: EndHook | undefined;

  constructor(options: ScalebusServerOptions) {
    super();
    this.#options = serverOptions.read('ScalebusServer', options);
  }

  /** Sets a function that runs around each handler, and starts it by calling `done`. */
  override setOnProcessingStartHook(hook: StartHook): void {
    this.#onStart = hook;
  }

  /** Sets a function that runs after each handler, and after the last item of its Observable. */
  override setOnProcessingEndHook(hook: EndHook): void {
    this.#onEnd = hook;
  }

  listen(done: (error?: unknown) => void): void {
    this.#closing = undefined;
    try {
      for (const [pattern, handler] of this.messageHandlers) {
        if (handler.isEventHandler === true) this.#subscribe(pattern, handler);
        else this.#serve(pattern, handler);
      }
    } catch (error) {
      const fail = (): void => done(error);
      void this.close().then(fail, fail);
      return;
    }
    done();
  }

  /** Takes no new messages, and waits for the running handlers and the queued events, for at most the grace period. */
  close(): Promise<void> {
    return (this.#closing ??= this.#close());
  }

  async #close(): Promise<void> {
    const { node, gracePeriodMs } = this.#options;
    if (node.state !== 'running' && node.state !== 'stopping') return;
    const { clock, logger } = node.parts;
    // A stopping node has withdrawn the patterns itself.
    if (node.state === 'running') for (const close of this.#closers.splice(0)) close();
    const subscriptions = this.#subscriptions.splice(0);
    const countLeft = (): number => subscriptions.reduce((sum, { stats }) => sum + stats.queued, this.#runningCount);
    if (
      await waitUntil(
        clock,
        gracePeriodMs,
        () => countLeft() === 0,
        (check) => this.#progress.add(check),
      )
    ) {
      return;
    }
    logger.warn(
      'a NestJS server was closed before its handlers had ended, and drops its queued events; raise gracePeriod',
    );
    for (const subscription of subscriptions) subscription.stop();
  }

  on(): never {
    throw new ClusterError('invalid-options', 'this transport has no connection events; use members$ of the node');
  }

  /** Returns the `ClusterNode`. */
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the signature belongs to NestJS
  unwrap<T>(): T {
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- NestJS lets the caller name the type
    return this.#options.node as T;
  }

  #subscribe(pattern: string, handler: MessageHandler): void {
    const { node, group, concurrency, queueMax } = this.#options;
    const topic = patternToTopic(pattern);
    // Each pattern has its own group, so that two handlers with overlapping patterns both get an event.
    const groupName = `${group}.${patternToContract(pattern).name}`;
    const limits = { concurrency, queueMax };
    const options: SubscribeOptions =
      group === undefined ? limits : { ...limits, group: { name: groupName, strategy: 'random' } };
    let isClosed = false;
    const stopIfDone = (): void => {
      if (isClosed && subscription.stats.queued === 0) subscription.stop();
    };
    const handle = (event: BusEvent): unknown =>
      lastValueFrom(this.#run(handler, event.value, event), { defaultValue: undefined }).finally(stopIfDone);
    const subscription = node.bus.subscribe(topic, handle, options);
    this.#subscriptions.push(subscription);
    this.#closers.push(() => {
      isClosed = true;
      stopIfDone();
    });
  }

  #serve(pattern: string, handler: MessageHandler): void {
    const send = (data: unknown, context: CallContext) => {
      // A call that was accepted just before the close may not have reached this point, so nothing waits for it.
      if (this.#closing !== undefined) throw notExecuted(new ClusterError('not-executed', 'the server is closed'));
      const responses = this.#run(handler, data, context).pipe(
        map((response) => ({ response: toJsonData(response) })),
        catchError((error: unknown) => {
          // Rethrow an `Error`, which JSON would turn into an empty object.
          if (error instanceof Error) throw error;
          return of({ err: toJsonData(error) });
        }),
      );
      return withOverflow(responses, 'error', responsesMax);
    };
    // Mark the stream as finite, because a stopping node gives other streams only a short time.
    Reflect.set(send, Symbol.for('scalebus.finite'), true);
    const service = this.#options.node.rpc.register(patternToContract(pattern), { send });
    this.#closers.push(() => service.stop());
  }

  /** Runs a handler between the hooks. It counts as running until it has ended, even if its caller has cancelled. */
  #run(handler: MessageHandler, data: unknown, context: unknown): Observable<unknown> {
    return new Observable((subscriber) => {
      const fail = (error: unknown): void => subscriber.error(error);
      const respond = async (): Promise<void> => {
        const result: unknown = await handler(data, context);
        await new Promise<void>((resolve) =>
          this.transformToObservable(result).pipe(finalize(resolve)).subscribe(subscriber),
        );
      };
      const process = (): Promise<void> =>
        this.#track(async () => {
          await respond().catch(fail);
          this.#onEnd?.(this.transportId, context);
        }).catch((error: unknown) => this.logger.error(error));
      this.#track(() => this.#onStart(this.transportId, context, process)).catch(fail);
    });
  }

  /** Makes `close` wait for some work. A start hook may or may not await its handler, so both are tracked. */
  async #track(work: () => unknown): Promise<void> {
    this.#runningCount += 1;
    try {
      await work();
    } finally {
      this.#runningCount -= 1;
      this.#progress.tell();
    }
  }
}
