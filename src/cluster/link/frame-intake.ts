import type { Connection } from '../../io/transport/connections.js';
import type { ClientScheduler, ClientWork } from './client-scheduler.js';
import { FrameCutter } from './machine/frame-cutter.js';

/** The link behind an intake. */
export interface IntakeOwner {
  readonly connection: Pick<Connection, 'pause' | 'resume'>;
  /** The bytes are valid only during the call. */
  receive(bytes: Uint8Array): void;
}

const framesPerStep = 32;
/** The scheduler looks at the time only between steps, and a rule can need a millisecond for an event of a few kB. */
const bytesPerStep = 4096;
/** Decoding this many bytes takes about as long as a small call. */
const bytesPerFrame = 2048;

/** Gives the bytes of an accepted connection to its link, a few frames at a time. One read can bring 10,000 calls. */
export class FrameIntake implements ClientWork {
  readonly #scheduler: ClientScheduler;
  readonly #owner: IntakeOwner;
  readonly #cutter = new FrameCutter();
  #chunks: Uint8Array[] = [];
  /** `hello`: frames pass one by one, because each can end this state. `held`: the owner limits the bytes. `throttled`: they count for the time slice. */
  #state: 'hello' | 'held' | 'throttled' = 'hello';
  #login = '';
  #isWaiting = false;
  #afterLast: (() => void) | undefined;

  constructor(scheduler: ClientScheduler, owner: IntakeOwner) {
    this.#scheduler = scheduler;
    this.#owner = owner;
  }

  get isDone(): boolean {
    return this.#chunks.length === 0;
  }

  /** Bytes wait for their turn, and the connection is paused. */
  get isWaiting(): boolean {
    return this.#isWaiting;
  }

  /** The bytes are valid only during the call. */
  add(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    this.#chunks.push(bytes);
    while (this.#state === 'hello' && !this.isDone) this.#pass(1);
    this.proceed();
    const rest = this.#chunks.pop();
    if (rest !== undefined) this.#chunks.push(new Uint8Array(rest));
  }

  /** Keeps all further frames until `throttle`. */
  hold(): void {
    this.#state = 'held';
  }

  /** From now on the frames count for the time slice. Those that were held pass after `proceed`. */
  throttle(login: string): void {
    this.#state = 'throttled';
    this.#login = login;
  }

  proceed(): void {
    if (this.#state !== 'throttled' || this.isDone) return;
    if (!this.#isWaiting) this.#scheduler.run(this.#login, this);
    this.#isWaiting = this.#chunks.length > 0;
    if (this.#isWaiting) this.#owner.connection.pause();
  }

  /** Calls `run` now, or after the frames that wait for their turn. */
  afterWaiting(run: () => void): void {
    if (this.#isWaiting) this.#afterLast = run;
    else run();
  }

  /** Drops all that waits. */
  clear(): void {
    this.#chunks = [];
    this.#endWaiting();
  }

  step(): number {
    const cost = this.#pass(framesPerStep);
    if (this.isDone) this.#endWaiting();
    return cost;
  }

  #pass(framesMax: number): number {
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
    this.#afterLast?.();
  }
}
