import type { Clock } from '../../../base/clock.ts';
import { ClusterError } from '../../../base/errors.ts';
import { Listeners } from '../../../base/listeners.ts';

/**
 * Timeout for the confirmation of a record. It is shorter than the deadline of a call, so that remote writers get this
 * error too.
 */
const confirmTimeoutMs = 9000;

interface Waiter {
  readonly next: number;
  readonly revision: number;
  readonly untilMs: number;
  readonly resolve: () => void;
  readonly reject: (error: ClusterError) => void;
}

/**
 * Tracks on the leader how much of a stream is confirmed (stored on all in-sync replicas), and the writers that wait
 * for more. Progress has two parts: `next` counts the records, and `revision` counts the changes of the state that is
 * replicated with them, such as the positions of consumers.
 */
export class Confirmations {
  /** Records before this sequence are confirmed; 0 before the first confirmation. */
  next = 0;
  /** Number of nodes that have the last confirmed record. */
  replicaCount = 1;
  /** Time at which the last wait began. */
  lastWaitAtMs: number = Number.NEGATIVE_INFINITY;
  readonly changes: Listeners<undefined> = new Listeners();
  readonly #stream: string;
  readonly #clock: Clock;
  readonly #onWait: () => void;
  #revision = 0;
  #waiters: Waiter[] = [];
  #isEnded = false;

  constructor(stream: string, clock: Clock, onWait: () => void) {
    this.#stream = stream;
    this.#clock = clock;
    this.#onWait = onWait;
  }

  get isEnded(): boolean {
    return this.#isEnded;
  }

  /** Resolves when the records before `next` and the state up to `revision` are confirmed. */
  wait(next: number, revision: number): Promise<void> {
    if (next <= this.next && revision <= this.#revision) return Promise.resolve();
    if (this.#isEnded) return Promise.reject(this.#endError());
    return new Promise((resolve, reject) => {
      this.lastWaitAtMs = this.#clock.now();
      this.#waiters.push({ next, revision, untilMs: this.lastWaitAtMs + confirmTimeoutMs, resolve, reject });
      this.#onWait();
    });
  }

  confirm(next: number, revision: number, replicaCount: number): void {
    if (this.#isEnded) return;
    this.next = Math.max(this.next, next);
    this.#revision = Math.max(this.#revision, revision);
    this.replicaCount = replicaCount;
    for (const { resolve } of this.#removeWaiters((one) => one.next <= next && one.revision <= revision)) resolve();
    this.changes.tell(undefined);
  }

  /** Rejects the waits that have timed out. */
  expire(): void {
    const nowMs = this.#clock.now();
    for (const { reject } of this.#removeWaiters(({ untilMs }) => untilMs <= nowMs)) {
      const message = `stream ${this.#stream} has no in-sync replica on a second node; the change may still be stored. Start another node with a data directory, or give the stream strict: false`;
      reject(new ClusterError('deadline-exceeded', message));
    }
  }

  /** Rejects all waits, because this node is no longer the leader. */
  end(): void {
    this.#isEnded = true;
    for (const { reject } of this.#removeWaiters(() => true)) reject(this.#endError());
    this.changes.tell(undefined);
  }

  #removeWaiters(isDue: (waiter: Waiter) => boolean): readonly Waiter[] {
    const due = this.#waiters.filter(isDue);
    if (due.length > 0) this.#waiters = this.#waiters.filter((waiter) => !isDue(waiter));
    return due;
  }

  #endError(): ClusterError {
    return new ClusterError(
      'link-lost',
      `stream ${this.#stream} changed its leader; the change may or may not be stored`,
    );
  }
}
