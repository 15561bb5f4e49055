import type { CancelToken } from '../../base/cancel.ts';
import { after, type Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import type { BusEvent } from './api.ts';
import { SharedEvent } from './event.ts';
import type { ResponseSink, ResponseSource } from './responses.ts';

/** A recipient of a request: a responder of this node, or another node. */
export interface RequestTarget {
  readonly node: string;
  /** Sends the request. `sink` receives the responses, and the returned handle grants credit for more or cancels. */
  readonly sendRequest: (sink: ResponseSink) => ResponseSource;
  /**
   * Checks whether the node has a responder for the topic, without running a handler. Ending without an error means
   * yes. If this is defined, the request itself is sent only after a yes.
   */
  readonly sendProbe?: (sink: ResponseSink) => ResponseSource;
}

export interface OpenRequestOptions {
  readonly clock: Clock;
  readonly topic: string;
  readonly timeoutMs: number;
  /** Ends the request without an error if no response arrives for this long. */
  readonly stallMs: number | undefined;
  /** Ends the request after this many responses. */
  readonly answersMax: number | undefined;
  readonly cancel: CancelToken | undefined;
}

/**
 * The requester's state for one bus request to one or more targets. `BusRequests` calls `start` once, and reads the
 * buffered responses with `next`. Each response that is read gives its target *credit* to send one more.
 *
 * A node may serve only some topics of its pattern, such as the commands for the devices that are connected to it. Such
 * a node first gets a *probe*, which checks the topic and runs no handler. So a target is being probed, is running the
 * request, or has ended. The request ends at its deadline, after a pause of `stallMs`, after `answersMax` responses, on
 * cancellation, or when all targets have ended. Targets that are still running are then cancelled, and later responses
 * are ignored.
 *
 * If no target was ever sent the request itself, the deadline gives `no-responders` instead of `deadline-exceeded`,
 * because the request has certainly not run.
 */
export class OpenRequest {
  readonly #options: OpenRequestOptions;
  /** The handle for granting credit to each running target or cancelling it, by target index. */
  readonly #handles = new Map<number, ResponseSource>();
  /** Responses that have not been read yet, each with the index of its target. */
  readonly #responses: { readonly event: BusEvent; readonly targetIndex: number }[] = [];
  readonly #cleanups: (() => void)[] = [];
  /** Indexes of the targets that have ended. A target can end before its handle is registered. */
  readonly #ended = new Set<number>();
  /** Number of targets that have not ended. */
  #openCount = 0;
  /** Number of open targets whose probe is still pending. */
  #probingCount = 0;
  /** Nodes whose probe has returned neither yes nor no. The `no-responders` error lists them. */
  readonly #unconfirmedNodes = new Set<string>();
  /** Whether any target got the request itself. */
  #isSent = false;
  #readCount = 0;
  #hasEnded = false;
  /** The error that `next` throws once the buffered responses are read. */
  #error: ClusterError | undefined;
  #lastError: ClusterError | undefined;
  #wake: (() => void) | undefined;
  #cancelStall: (() => void) | undefined;

  constructor(options: OpenRequestOptions) {
    this.#options = options;
  }

  /** The last error of a target. An error from a handler takes precedence over later errors of other kinds. */
  get lastError(): ClusterError | undefined {
    return this.#lastError;
  }

  start(targets: readonly RequestTarget[]): void {
    const { clock, timeoutMs, topic, cancel } = this.#options;
    const deadline = after(clock.now(), timeoutMs);
    this.#cleanups.push(
      clock.setTimer(deadline, () => {
        // `deadline-exceeded` tells the caller that a handler may still be running. That is not so if all remaining
        // targets are only being probed.
        if (this.#openCount === this.#probingCount) this.#endWithoutTargets();
        else this.#end(new ClusterError('deadline-exceeded', `no answer on ${topic} within ${timeoutMs} ms`));
      }),
    );
    if (cancel !== undefined) {
      this.#cleanups.push(
        cancel.listen(() => this.#end(new ClusterError('cancelled', `the request on ${topic} was cancelled`))),
      );
    }
    this.#openCount = targets.length;
    this.#restartStallTimer();
    targets.forEach((target, index) => {
      if (this.#hasEnded) return;
      if (target.sendProbe === undefined) this.#send(target, index);
      else this.#probeThenSend(target, target.sendProbe, index);
    });
  }

  /**
   * Returns the next response, or `undefined` at the end. Throws if the request was cancelled or missed its deadline.
   */
  async next(): Promise<BusEvent | undefined> {
    for (;;) {
      const response = this.#responses.shift();
      if (response !== undefined) {
        this.#handles.get(response.targetIndex)?.request(1);
        this.#readCount += 1;
        if (this.#readCount === this.#options.answersMax) this.stop();
        return response.event;
      }
      if (this.#error !== undefined) throw this.#error;
      if (this.#hasEnded) return undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  /** Ends the request with an error. Responses that have already arrived can still be read. */
  fail(error: ClusterError): void {
    this.#end(error);
  }

  /** Cancels all running targets and discards unread responses. */
  stop(): void {
    this.#end(undefined);
    this.#responses.length = 0;
  }

  #send({ node, sendRequest: send }: RequestTarget, index: number): void {
    this.#isSent = true;
    this.#trackHandle(index, send(this.#sinkFor(node, index)));
  }

  #probeThenSend(target: RequestTarget, probe: RequestTarget['sendRequest'], index: number): void {
    const onEnd = (error: ClusterError | undefined): void => {
      if (this.#hasEnded) return;
      this.#probingCount -= 1;
      if (error === undefined || error.code === 'no-responders') this.#unconfirmedNodes.delete(target.node);
      // After `unauthorized`, send the request anyway: it is refused in the same way, which gives the requester the
      // reason.
      if (error === undefined || error.code === 'unauthorized') this.#send(target, index);
      else this.#sinkFor(target.node, index).onEnd(undefined);
    };
    this.#probingCount += 1;
    this.#unconfirmedNodes.add(target.node);
    this.#trackHandle(index, probe({ onResponse: () => undefined, onEnd }));
  }

  /** Ends the request when no target can respond any more. */
  #endWithoutTargets(): void {
    if (this.#isSent) {
      this.#end(undefined);
      return;
    }
    const unreachableNote =
      this.#unconfirmedNodes.size === 0 ? '' : `; ${[...this.#unconfirmedNodes].join(', ')} could not be asked`;
    this.#end(new ClusterError('no-responders', `no node responds on ${this.#options.topic}${unreachableNote}`));
  }

  /**
   * Registers the handle of a target, unless the request or the target ended synchronously while it was being started.
   */
  #trackHandle(index: number, handle: ResponseSource): void {
    if (this.#hasEnded) handle.cancel();
    else if (!this.#ended.has(index)) this.#handles.set(index, handle);
  }

  #sinkFor(node: string, index: number): ResponseSink {
    return {
      onResponse: (value, headers) => {
        if (this.#hasEnded) return;
        const metadata = { headers, source: node, expiresAt: undefined };
        this.#responses.push({ event: new SharedEvent(this.#options.topic, value, metadata), targetIndex: index });
        this.#restartStallTimer();
        this.#wakeUp();
      },
      onEnd: (error) => {
        this.#handles.delete(index);
        this.#ended.add(index);
        if (error !== undefined && (isHandlerError(error) || !isHandlerError(this.#lastError))) this.#lastError = error;
        this.#openCount -= 1;
        if (this.#openCount === 0) this.#endWithoutTargets();
      },
    };
  }

  #restartStallTimer(): void {
    const { clock, stallMs } = this.#options;
    if (stallMs === undefined) return;
    this.#cancelStall?.();
    this.#cancelStall = clock.setTimer(after(clock.now(), stallMs), () => this.#end(undefined));
  }

  #end(error: ClusterError | undefined): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    this.#error = error;
    this.#cancelStall?.();
    for (const cleanUp of this.#cleanups) cleanUp();
    for (const source of this.#handles.values()) source.cancel();
    this.#handles.clear();
    this.#wakeUp();
  }

  #wakeUp(): void {
    this.#wake?.();
    this.#wake = undefined;
  }
}

/** Checks whether an error came from a handler (`ran`), which is more informative than the failure of another node. */
function isHandlerError(error: ClusterError | undefined): boolean {
  return error?.ran === true && error.code !== 'no-responders';
}
