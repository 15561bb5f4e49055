import { ClusterError } from './errors.ts';
import type { Unlisten } from './listeners.ts';
import { type Live, LiveList } from './collections/live-list.ts';

/** The part of an AbortSignal that this module needs; the type itself is not part of the language. */
export interface AbortSource {
  readonly aborted: boolean;
  readonly reason: unknown;
  addEventListener(type: 'abort', listener: AbortHandler): void;
  removeEventListener(type: 'abort', listener: AbortHandler): void;
}

/** An event listener as an object. */
export interface AbortHandler {
  handleEvent(): void;
}

/** Calls the listener when the signal is aborted, or synchronously if it already is. */
export function onAbort(signal: AbortSource, listener: (reason: ClusterError) => void): Unlisten {
  const abortListener = new AbortListener(signal);
  abortListener.start((reason) => listener(ClusterError.from(reason, 'cancelled')));
  return () => abortListener.stop();
}

/** Settles like the promise, or rejects as soon as the signal is aborted. */
export function unlessAborted<T>(promise: Promise<T>, signal: AbortSource): Promise<T> {
  return new Promise((resolve, reject) => {
    promise.finally(onAbort(signal, reject)).then(resolve, reject);
  });
}

/** Begins an operation unless the signal is aborted, and stops waiting for it when it is. */
export function runUnlessAborted<T>(signal: AbortSource | undefined, run: () => Promise<T>): Promise<T> {
  if (signal === undefined) return run();
  if (!signal.aborted) return unlessAborted(run(), signal);
  const context = { cause: signal.reason, ran: false };
  return Promise.reject(new ClusterError('cancelled', 'the signal was aborted, so nothing was done', context));
}

/** Opens something unless the signal is aborted first. What opens after the abort is closed again. */
export async function openUnlessAborted<T>(
  signal: AbortSource | undefined,
  open: () => Promise<T>,
  close: (opened: T) => Promise<void>,
): Promise<T> {
  if (signal === undefined) return open();
  if (signal.aborted) throw ClusterError.from(signal.reason, 'cancelled');
  const opening = open();
  try {
    return await unlessAborted(opening, signal);
  } catch (error) {
    // The caller has its error, and nobody is left to hear of a second one.
    void Promise.allSettled([opening.then(close)]);
    throw error;
  }
}

/**
 * A listener of an AbortSignal that shares one event listener with all others on that signal. With an event listener
 * for each call, Node warns of a memory leak at the eleventh, and each further one takes longer to add.
 */
export class AbortListener implements Live<AbortListener> {
  /**
   * `liveNext`, `livePrevious` and `isLive` are managed by the linked list of the signal's `SharedListener`. `isLive`
   * is true while this listener is in that list.
   */
  liveNext: AbortListener | undefined;
  livePrevious: AbortListener | undefined;
  isLive = false;
  readonly #signal: AbortSource;
  #onAbort: ((reason: unknown) => void) | undefined;

  constructor(signal: AbortSource) {
    this.#signal = signal;
  }

  /** Calls `listener` once when the signal is aborted, or synchronously if it already is. */
  start(listener: (reason: unknown) => void): void {
    if (this.#signal.aborted) {
      listener(this.#signal.reason);
      return;
    }
    this.#onAbort = listener;
    let shared = sharedListeners.get(this.#signal);
    if (shared === undefined) sharedListeners.set(this.#signal, (shared = new SharedListener(this.#signal)));
    shared.add(this);
  }

  /** Stops listening. Calling it twice, or before `start`, does nothing. */
  stop(): void {
    if (this.isLive) sharedListeners.get(this.#signal)?.delete(this);
  }

  /** Called by the shared listener when the signal is aborted. */
  abort(reason: unknown): void {
    this.#onAbort?.(reason);
  }
}

/**
 * The single event listener of a signal. It is removed with its last `AbortListener`, because only a full garbage
 * collection frees a `WeakMap` entry whose value refers to its key.
 */
class SharedListener implements AbortHandler {
  readonly #signal: AbortSource;
  readonly #listeners = new LiveList<AbortListener>();

  constructor(signal: AbortSource) {
    this.#signal = signal;
    signal.addEventListener('abort', this);
  }

  add(listener: AbortListener): void {
    this.#listeners.add(listener);
  }

  delete(listener: AbortListener): void {
    this.#listeners.delete(listener);
    if (this.#listeners.size > 0) return;
    this.#signal.removeEventListener('abort', this);
    sharedListeners.delete(this.#signal);
  }

  handleEvent(): void {
    const { reason } = this.#signal;
    for (const listener of this.#listeners.all()) {
      // An earlier listener may have stopped this one.
      if (!listener.isLive) continue;
      this.delete(listener);
      listener.abort(reason);
    }
  }
}

const sharedListeners = new WeakMap<AbortSource, SharedListener>();
