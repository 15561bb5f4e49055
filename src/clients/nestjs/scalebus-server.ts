import { type CustomTransportStrategy, type MessageHandler, Server } from '@nestjs/microservices';
import { catchError, defer, lastValueFrom, map, type Observable, of } from 'rxjs';
import type { CallContext } from '../../cluster/rpc/service-types.ts';
import { withOverflow } from '../../cluster/rpc/sources.ts';
import { ClusterError } from '../../base/errors.ts';
import type { ClusterNode } from '../../node/cluster-node.ts';
import type { BusEvent, SubscribeOptions } from '../../cluster/bus/api.ts';
import { patternToContract, patternToTopic, toJsonData } from './message-patterns.ts';

/** Options of `ScalebusServer`. */
export interface ScalebusServerOptions {
  /** A running node. Closing the server does not stop it. */
  readonly node: ClusterNode;
  /** Servers with the same group share events: one of them gets each event. @defaultValue every server gets every event */
  readonly group?: string;
  /**
   * Maximum number of handlers of one pattern that run concurrently, 1 or more. Further events wait, and those of other
   * patterns can overtake them.
   * @defaultValue 100000
   */
  readonly concurrencyMax?: number;
  /**
   * Maximum number of events that wait for the handler of one pattern, from 1 to 10,000,000. Beyond it, the oldest are
   * dropped and the node logs a warning.
   * @defaultValue as many as fit into the memory of the queue
   */
  readonly queueMax?: number;
}

/**
 * Maximum number of responses to one message that are buffered for a slow caller. An Observable has no backpressure.
 */
const responsesMax = 65_536;

/**
 * The TCP transport of NestJS starts each handler when its event arrives, which keeps the order across patterns. This
 * default does the same for any ordinary burst, and still bounds the memory of handlers that hang.
 */
const defaultConcurrencyMax = 100_000;

/** The strategy that serves `@MessagePattern` as calls and `@EventPattern` as subscriptions. */
export class ScalebusServer extends Server implements CustomTransportStrategy {
  override transportId: symbol = Symbol.for('scalebus');
  readonly #options: ScalebusServerOptions;
  readonly #closers: (() => void)[] = [];

  constructor(options: ScalebusServerOptions) {
    super();
    this.#options = options;
  }

  listen(done: (error?: unknown) => void): void {
    try {
      for (const [pattern, handler] of this.messageHandlers) {
        if (handler.isEventHandler === true) this.#subscribe(pattern, handler);
        else this.#serve(pattern, handler);
      }
    } catch (error) {
      this.close();
      done(error);
      return;
    }
    done();
  }

  /** Takes no new messages. A subscription ends when its queue is empty. */
  close(): void {
    if (this.#options.node.state === 'running') for (const close of this.#closers.splice(0)) close();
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
    const { node, group, concurrencyMax = defaultConcurrencyMax, queueMax } = this.#options;
    const topic = patternToTopic(pattern);
    // Each pattern has its own group, so that two handlers with overlapping patterns both get an event.
    const groupName = `${group}.${patternToContract(pattern).name}`;
    const limits = { concurrencyMax, queueMax };
    const options: SubscribeOptions =
      group === undefined ? limits : { ...limits, group: { name: groupName, strategy: 'random' } };
    let isClosed = false;
    const stopIfDone = (): void => {
      if (isClosed && subscription.stats.queued === 0) subscription.stop();
    };
    const handle = (event: BusEvent): unknown =>
      lastValueFrom(this.#run(handler, event.value, event), { defaultValue: undefined }).finally(stopIfDone);
    const subscription = node.bus.subscribe(topic, handle, options);
    this.#closers.push(() => {
      isClosed = true;
      stopIfDone();
    });
  }

  #serve(pattern: string, handler: MessageHandler): void {
    const send = (data: unknown, context: CallContext) => {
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

  #run(handler: MessageHandler, data: unknown, context: unknown): Observable<unknown> {
    return defer(() => this.transformToObservable(handler(data, context)));
  }
}
