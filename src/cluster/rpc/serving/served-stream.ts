import type { Clock } from '../../../base/clock.ts';
import type { ClusterError } from '../../../base/errors.ts';
import type { HeldItems } from '../../access/held-items.ts';
import { noQuotas } from '../../access/machine/quotas.ts';
import { isSystemService } from '../../access/system-names.ts';
import type { Usage } from '../../access/usage.ts';
import { CreditedQueue } from '../credited-queue.ts';
import { isPushing, type Pump, type PumpTarget, startPump } from '../pump.ts';
import { noteWrongOutput } from '../server-errors.ts';
import { prepareOutput, prepareOutputSync } from './call-output.ts';
import type { ServedMethod } from './registration.ts';
import type { ResponsePort } from './response-port.ts';
import { checkValueSync, findFinalError } from './schema-check.ts';

/** The parts of a `ServedCall` that its stream uses. */
interface Call extends Pick<PumpTarget, 'signal' | 'complete' | 'fail'> {
  readonly hasEnded: boolean;
  readonly login: string | undefined;
  inSourceContext<T>(work: () => T): T;
  failInput(thrown: unknown): void;
}

/** The parts of a node's `ServingContext` that streams use. */
interface StreamContext {
  readonly clock: Clock;
  readonly inputWindow: number;
  readonly usage?: Pick<Usage, 'holdItems'> | undefined;
  onItemsDropped(count: number): void;
}

/**
 * Moves the items of a served stream or channel. Its `ServedCall` runs the handler, and decides when the call ends.
 *
 * The handler returns a *source* of items, such as an async iterable or an Observable. A *pump* reads the source as the
 * caller grants credit, and passes each item to this object, which validates and sends it. In a channel the caller
 * sends items too, which wait in a queue that is the handler's input.
 */
export class ServedStream implements PumpTarget {
  readonly #call: Call;
  readonly #shared: StreamContext;
  readonly #method: ServedMethod;
  readonly #port: ResponsePort;
  /** Number of items sent or received so far. */
  itemCount = 0;
  /** The caller's items. Set only for a channel, when it starts. */
  #input: CreditedQueue<unknown> | undefined;
  /** True once the input has ended, which can happen while the call waits for its start. */
  #hasInputEnded = false;
  /** Set once the handler has returned its source. */
  #pump: Pump | undefined;
  /** True if the source pushes its items, as an Observable or a `fromCredit` producer does. */
  #hasPushSource = false;
  /** Charges the memory of outgoing items to the caller's login, if there is one. */
  #itemMemory: HeldItems | undefined;

  constructor(call: Call, shared: StreamContext, method: ServedMethod, port: ResponsePort) {
    this.#call = call;
    this.#shared = shared;
    this.#method = method;
    this.#port = port;
  }

  get hasSource(): boolean {
    return this.#pump !== undefined;
  }

  /** After `stop`: a promise that settles when the source has closed. */
  get closing(): unknown {
    return this.#pump?.closing;
  }

  /** Returns the input of a channel's handler. `first` is the item that came with the request, if any. */
  openInput(first: unknown): AsyncIterable<unknown> {
    const { inputWindow } = this.#shared;
    const input = new CreditedQueue<unknown>(inputWindow, {
      request: (count) => this.#port.request(count),
      cancel: () => undefined,
    });
    this.#input = input;
    if (first !== undefined) this.receive(first);
    if (this.#hasInputEnded) input.end();
    // The item that came with the request takes a place in the queue.
    this.#port.request(first === undefined ? inputWindow : inputWindow - 1);
    return input;
  }

  /** Validates and queues an item of the caller. Returns false if the caller had no credit for it. */
  receive(value: unknown): boolean {
    if (this.#call.hasEnded || this.#input === undefined) return true;
    this.itemCount += 1;
    const { input: schema } = this.#method;
    try {
      return this.#input.push(schema === undefined ? value : checkValueSync(schema, value, 'input'));
    } catch (error) {
      this.#call.failInput(error);
      return true;
    }
  }

  /** The caller's items that the handler has not read. `undefined` unless this is a channel. */
  listUnread(): unknown {
    return this.#input?.listHeld();
  }

  /**
   * Ends the input of a channel. With a `reason` it fails, so that a handler never mistakes partial input for complete
   * input. The exception is a handler that has returned a push source. It reads its input in a task that nobody awaits,
   * where the error would be an unhandled rejection.
   */
  endInput(reason?: ClusterError): void {
    this.#hasInputEnded = true;
    if (reason === undefined || this.#hasPushSource) this.#input?.end();
    else this.#input?.fail(reason);
  }

  /** Starts to send the items of the handler's source. That may end the call synchronously. */
  send(source: unknown): void {
    this.#hasPushSource = isPushing(source);
    this.#itemMemory = this.#holdItems();
    this.#pump = this.#call.inSourceContext(() => startPump(source, this));
  }

  /** Resumes the pump, because the caller has granted credit. */
  credited(): void {
    const pump = this.#pump;
    if (!this.#call.hasEnded && pump !== undefined) this.#call.inSourceContext(() => pump.onCreditAvailable());
  }

  /** Closes the source. */
  stop(): void {
    this.#pump?.stop();
    this.#itemMemory?.close();
    this.#itemMemory = undefined;
  }

  /** The members from here to `dropped` implement `PumpTarget`. */
  get credit(): number {
    return this.#call.hasEnded ? 0 : this.#port.credit;
  }

  get signal(): AbortSignal {
    return this.#call.signal;
  }

  check(value: unknown, mayWait: boolean): unknown {
    // The item may wait for credit, so its memory is charged. It is marked as processed immediately, but stays charged
    // until the next item, because its source retains it until then.
    this.#itemMemory?.add(value);
    this.#itemMemory?.markProcessed();
    return mayWait ? prepareOutput(this.#method, value) : prepareOutputSync(this.#method, value);
  }

  item(value: unknown): void {
    this.itemCount += 1;
    try {
      if (!this.#call.hasEnded) this.#port.item(value);
    } catch (error) {
      throw noteWrongOutput(error);
    }
  }

  complete(): void {
    this.#call.complete();
  }

  fail(thrown: unknown): void {
    // The pump has stopped, so no item follows while the error is awaited.
    const finalError = findFinalError(thrown);
    if (finalError === undefined) this.#call.fail(thrown);
    else void finalError.then((error) => this.#call.fail(error));
  }

  dropped(count: number): void {
    this.#shared.onItemsDropped(count);
  }

  /**
   * Starts charging the memory of outgoing items to the caller's login. That is not needed for a local caller, which
   * accounts its items itself, nor for a built-in service that sends to an edge (a connected cluster), whose items are
   * bytes or shared events.
   */
  #holdItems(): HeldItems | undefined {
    const { link } = this.#port;
    const isForEdge = link?.peer.account !== undefined && isSystemService(this.#method.service);
    if (link === undefined || isForEdge) return undefined;
    const owner = this.#call.login;
    return owner === undefined ? undefined : this.#shared.usage?.holdItems({ owner, quotas: noQuotas });
  }
}
