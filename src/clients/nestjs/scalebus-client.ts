import { ClientProxy, type ReadPacket, type WritePacket } from '@nestjs/microservices';
import { defer, firstValueFrom } from 'rxjs';
import { utf8Length } from '../../base/text.ts';
import { endsInTime } from '../../base/time/waiting.ts';
import type { Given } from '../../config/field.ts';
import { duration } from '../../config/kinds.ts';
import { methodOptions } from '../../config/method-options.ts';
import type { ClusterNode } from '../../node/cluster-node.ts';
import { EmitQueue } from './emit-queue.ts';
import { patternToContract, patternToTopic, toJsonData } from './message-patterns.ts';
import { nodeField } from './node-field.ts';

const clientOptions = methodOptions({
  /** A running node. Closing the client does not stop it. */
  node: nodeField,
  /** Time for all responses to one `send`. Give `timeoutMs: Infinity` for endless streams. */
  timeoutMs: duration({ max: Infinity, hasFractions: true, defaultValue: '30s' }),
});

/** Options of `ScalebusClient`. */
export interface ScalebusClientOptions extends Given<typeof clientOptions> {}

const closeTimeoutMs = 10_000;

/** The `ClientProxy` for microservices that run a `ScalebusServer`. */
export class ScalebusClient extends ClientProxy {
  readonly #node: ClusterNode;
  readonly #timeoutMs: number;
  readonly #emits = new EmitQueue(() => this.#node.parts.clock);

  constructor(options: ScalebusClientOptions) {
    super();
    const { node, timeoutMs } = clientOptions.read('ScalebusClient', options);
    this.#node = node;
    this.#timeoutMs = timeoutMs;
  }

  async connect(): Promise<void> {
    // The node manages the connections.
  }

  /** Waits until the events that are queued in this client have been sent, for at most 10 seconds. */
  async close(): Promise<void> {
    // `emit` passes its event on only after these same steps, so an event that was just emitted is included.
    await firstValueFrom(defer(async () => this.connect()));
    const { drained } = this.#emits;
    if (drained === undefined) return;
    const { clock, logger } = this.#node.parts;
    if (await endsInTime(clock, closeTimeoutMs, drained)) return;
    logger.warn('a NestJS client was closed while events still wait; they are lost if the node stops now');
  }

  /** Returns the `ClusterNode`. */
  // oxlint-disable-next-line typescript/no-unnecessary-type-parameters -- the signature belongs to NestJS
  unwrap<T>(): T {
    // oxlint-disable-next-line typescript/no-unsafe-type-assertion -- NestJS lets the caller name the type
    return this.#node as T;
  }

  protected publish({ pattern, data }: ReadPacket, respond: (packet: WritePacket) => void): () => void {
    const client = this.#node.rpc.client(patternToContract(this.normalizePattern(pattern)));
    const subscription = client
      .send(toJsonData(data), { timeoutMs: this.#timeoutMs })
      .toObservable()
      .subscribe({
        next: respond,
        error: (err: unknown) => respond({ err }),
        complete: () => respond({ isDisposed: true }),
      });
    return () => subscription.unsubscribe();
  }

  protected dispatchEvent<T>(packet: ReadPacket): Promise<T>;
  protected async dispatchEvent({ pattern, data }: ReadPacket): Promise<unknown> {
    const topic = patternToTopic(this.normalizePattern(pattern));
    // The value is converted now, because the program may change it while the event waits.
    const json = data === undefined ? undefined : JSON.stringify(data);
    return this.#emits.run(topic, utf8Length(json ?? ''), () => this.#deliver(topic, json));
  }

  #deliver(topic: string, json: string | undefined): Promise<unknown> {
    const value: unknown = json === undefined ? undefined : JSON.parse(json);
    // `emit` of NestJS does not wait for handlers, and needs no subscriber.
    return this.#node.bus.publishConfirmed(topic, value, { level: 'delivered', timeoutMs: 5000 });
  }
}
