import type { Connection } from '../../io/transport/connections.ts';
import type { ClientScheduler, ClientWork } from './client-scheduler.ts';
import { FrameCutter } from './machine/frame-cutter.ts';

/** The link that a `FrameIntake` feeds. */
export interface IntakeOwner {
  readonly connection: Pick<Connection, 'pause' | 'resume'>;
  /** Processes received bytes, which are valid only during the call. */
  receive(bytes: Uint8Array): void;
}

const framesPerStep = 32;
/**
 * Byte limit of one step. The scheduler checks the time only between steps, and a rule can take a millisecond for an
 * event of a few kB.
 */
const bytesPerStep = 4096;
/** Bytes that are charged as one frame. Decoding them takes about as long as a small call. */
const bytesPerFrame = 2048;

/**
 * Feeds the bytes of an accepted connection to its link a few RSocket frames at a time, because one socket read can
 * contain 10,000 calls, which would block the event loop. After a client has logged in, the `ClientScheduler` decides
 * when each further step runs, and the socket is paused while bytes wait.
 */
export class FrameIntake implements ClientWork {
  readonly #scheduler: ClientScheduler;
  readonly #owner: IntakeOwner;
  readonly #cutter = new FrameCutter();
  #chunks: Uint8Array[] = [];
  /**
   * How frames are passed on:
   * - `hello`: during the handshake, one by one, because each may end it.
   * - `held`: not at all, while a login is checked. The owner limits how many bytes are buffered.
   * - `throttled`: within the budget of the `ClientScheduler`.
   */
  #state: 'hello' | 'held' | 'throttled' = 'hello';
  #login = '';
  #isWaiting = false;
  #onDrained: (() => void) | undefined;

  constructor(scheduler: ClientScheduler, owner: IntakeOwner) {
    this.#scheduler = scheduler;
    this.#owner = owner;
  }

  get isDone(): boolean {
    return this.#chunks.length === 0;
  }

  /** True while bytes are queued in the scheduler and the connection is paused. */
  get isWaiting(): boolean {
    return this.#isWaiting;
  }

  /** Takes received bytes. They need only be valid during the call, because any remainder is copied. */
  add(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    this.#chunks.push(bytes);
    while (this.#state === 'hello' && !this.isDone) this.#forwardFrames(1);
    this.proceed();
    const remainder = this.#chunks.pop();
    if (remainder !== undefined) this.#chunks.push(new Uint8Array(remainder));
  }

  /** Buffers all further frames until `throttle` is called. */
  hold(): void {
    this.#state = 'held';
  }

  /** Charges further frames to the budget of `login`. Buffered frames are passed on after `proceed`. */
  throttle(login: string): void {
    this.#state = 'throttled';
    this.#login = login;
  }

  /** Hands the buffered bytes to the scheduler, and pauses the socket if some of them must wait. */
  proceed(): void {
    if (this.#state !== 'throttled' || this.isDone) return;
    if (!this.#isWaiting) this.#scheduler.run(this.#login, this);
    this.#isWaiting = this.#chunks.length > 0;
    if (this.#isWaiting) this.#owner.connection.pause();
  }

  /** Calls `run` after the frames that are queued in the scheduler, or immediately if there are none. */
  afterWaiting(run: () => void): void {
    if (this.#isWaiting) this.#onDrained = run;
    else run();
  }

  /** Drops all buffered bytes. */
  clear(): void {
    this.#chunks = [];
    this.#endWaiting();
  }

  step(): number {
    const cost = this.#forwardFrames(framesPerStep);
    if (this.isDone) this.#endWaiting();
    return cost;
  }

  #forwardFrames(framesMax: number): number {
    const [chunk] = this.#chunks;
    if (chunk === undefined) return 0;
    const { length, frames } = this.#cutter.cut(chunk, framesMax, bytesPerStep);
    if (length === chunk.length) this.#chunks.shift();
    else this.#chunks[0] = chunk.subarray(length);
    this.#owner.receive(chunk.subarray(0, length));
    return frames + length / bytesPerFrame;
  }

  #endWaiting(): void {
    if (!this.#isWaiting) return;
    this.#isWaiting = false;
    this.#owner.connection.resume();
    this.#onDrained?.();
  }
}
