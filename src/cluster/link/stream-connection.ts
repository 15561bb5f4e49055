import { emptyBytes } from '../../base/bytes.ts';
import { after, type Clock } from '../../base/clock.ts';
import type { PayloadView } from '../../base/payload-view.ts';
import { ByteQueue } from '../../io/transport/byte-queue.ts';
import type { Connection, ConnectionEnd, ConnectionHandlers } from '../../io/transport/connections.ts';
import { type Stream, streamErrorCodes, type StreamSink } from './api.ts';

const itemBytesMax = 0x4000;
/** Credit window of a tunnelled connection, in items. Each direction therefore buffers at most 1 MiB. */
export const windowItems = 64;

/** Lets a dial through a relay be abandoned if the old link to the same member turns out to work. */
export interface DialGuard {
  /** How long the first received bytes are delayed. */
  readonly holdMs: number;
  /** Called before each write. If it returns false, the connection is destroyed instead. */
  mayWrite(): boolean;
}

/**
 * A connection whose bytes are tunnelled as the items of an RSocket channel. It carries a link between two members that
 * cannot reach each other, over the link of the first to a third member, the relay. Both ends of the channel use this
 * class. A paused reader grants no more credit (permission to send further items), which slows the writer down.
 */
export class StreamConnection implements Connection, StreamSink {
  readonly remote: string;
  readonly certificate = undefined;
  readonly #clock: Clock;
  readonly #guard: DialGuard | undefined;
  readonly #outgoing = new ByteQueue();
  readonly #receivedChunks: Uint8Array[] = [];
  #stream: Stream | undefined;
  #handlers: ConnectionHandlers | undefined;
  #state: 'open' | 'ending' | 'closed' = 'open';
  #end: ConnectionEnd | undefined;
  #deliveredItems = 0;
  #isPaused = false;
  /**
   * State of the guard's delay: `due` until the first bytes arrive, `running` while they are held back, and then
   * `over`.
   */
  #delayState: 'due' | 'running' | 'over';

  constructor(clock: Clock, remote: string, guard?: DialGuard) {
    this.#guard = guard;
    this.#delayState = guard === undefined ? 'over' : 'due';
    this.#clock = clock;
    this.remote = remote;
  }

  /**
   * Sets the channel whose events this object receives. Its other side MUST get `windowItems` as its initial credit.
   */
  attach(stream: Stream): void {
    this.#stream = stream;
  }

  get bufferedBytes(): number {
    return this.#outgoing.length;
  }

  write(bytes: Uint8Array): void {
    if (this.#state !== 'open') return;
    if (this.#guard?.mayWrite() === false) {
      this.destroy();
      return;
    }
    this.#outgoing.push(bytes);
    this.#send();
  }

  listen(handlers: ConnectionHandlers): void {
    this.#handlers = handlers;
    this.#clock.afterTurn(() => this.#deliver());
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#clock.afterTurn(() => this.#deliver());
  }

  end(): void {
    if (this.#state !== 'open') return;
    this.#state = 'ending';
    this.#send();
  }

  destroy(): void {
    if (this.#state === 'closed') return;
    this.#stream?.fail(streamErrorCodes.canceled, emptyBytes);
    this.#close('destroyed');
  }

  // Implementation of `StreamSink`.

  onNext(payload: PayloadView): void {
    const bytes = payload.data();
    if (bytes.length > itemBytesMax) this.destroy();
    if (this.#state === 'closed') return;
    this.#receivedChunks.push(new Uint8Array(bytes));
    if (this.#delayState === 'due') this.#startDelay();
    this.#deliver();
  }

  onComplete(): void {
    this.#stream?.complete();
    this.#close('ended');
  }

  onFail(): void {
    this.#close('reset');
  }

  onCredit(): void {
    const wasWaiting = this.#outgoing.length > 0;
    this.#send();
    if (wasWaiting && this.#state === 'open' && this.#outgoing.length === 0) this.#handlers?.onDrain();
  }

  onCancel(): void {
    this.destroy();
  }

  #startDelay(): void {
    this.#delayState = 'running';
    this.#clock.setTimer(after(this.#clock.now(), this.#guard?.holdMs ?? 0), () => {
      this.#delayState = 'over';
      this.#deliver();
    });
  }

  #send(): void {
    const stream = this.#stream;
    if (stream === undefined) return;
    while (this.#outgoing.length > 0 && stream.credit > 0) {
      const item = new Uint8Array(Math.min(itemBytesMax, this.#outgoing.length));
      this.#outgoing.takeInto(item, item.length);
      stream.next(emptyBytes, item);
    }
    if (this.#state !== 'ending' || this.#outgoing.length > 0) return;
    stream.complete();
    this.#close('ended');
  }

  #deliver(): void {
    const handlers = this.#handlers;
    if (handlers === undefined) return;
    while (!this.#isPaused && this.#delayState !== 'running') {
      const bytes = this.#receivedChunks.shift();
      if (bytes === undefined) break;
      this.#deliveredItems += 1;
      if (this.#deliveredItems % (windowItems / 2) === 0) this.#stream?.request(windowItems / 2);
      handlers.onBytes(bytes);
    }
    if (this.#end === undefined || this.#receivedChunks.length > 0 || this.#handlers === undefined) return;
    this.#handlers = undefined;
    handlers.onClosed(this.#end);
  }

  /** Closes the connection. A graceful close is reported only after all received bytes are delivered. */
  #close(end: ConnectionEnd): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#stream = undefined;
    this.#outgoing.clear();
    if (end !== 'ended') this.#receivedChunks.length = 0;
    this.#clock.afterTurn(() => {
      this.#end = end;
      this.#deliver();
    });
  }
}
