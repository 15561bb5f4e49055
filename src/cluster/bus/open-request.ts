import type { CancelToken } from '../../base/cancel.js';
import { after, type Clock } from '../../base/clock.js';
import { ClusterError } from '../../base/errors.js';
import { takePackedPart } from '../../io/codec/packed-parts.js';
import type { BusEvent } from './api.js';
import { SharedEvent } from './event.js';
import type { AnswerSink, AnswerSource } from './answers.js';

/** A responder of this node, or another node. */
export interface RequestTarget {
  readonly node: string;
  readonly ask: (sink: AnswerSink) => AnswerSource;
  /** Asks whether the node has a responder for the topic. If it is there, `ask` follows only a yes. */
  readonly question?: (sink: AnswerSink) => AnswerSource;
}

/** How a request runs. */
export interface OpenRequestOptions {
  readonly clock: Clock;
  readonly topic: string;
  readonly timeoutMs: number;
  readonly stallMs: number | undefined;
  readonly answersMax: number | undefined;
  readonly cancel: CancelToken | undefined;
}

/**
 * One request to several targets. Answers wait here until the requester takes them. The request ends at its deadline,
 * after a pause of `stallMs`, after `answersMax` answers, or when all targets are done; targets that are still running
 * are then cancelled.
 */
export class OpenRequest {
  readonly #options: OpenRequestOptions;
  readonly #sources = new Map<number, AnswerSource>();
  readonly #answers: { readonly event: BusEvent; readonly source: number }[] = [];
  readonly #cleanups: (() => void)[] = [];
  readonly #ended = new Set<number>();
  #open = 0;
  /** Open targets that have not answered their question. */
  #unsure = 0;
  /** Nodes that have said neither yes nor no. */
  readonly #silent = new Set<string>();
  /** Whether any target got the request itself. */
  #isSent = false;
  #taken = 0;
  #over = false;
  #error: ClusterError | undefined;
  #lastFault: ClusterError | undefined;
  #wake: (() => void) | undefined;
  #cancelStall: (() => void) | undefined;

  constructor(options: OpenRequestOptions) {
    this.#options = options;
  }

  /** The last error of a target. */
  get lastFault(): ClusterError | undefined {
    return this.#lastFault;
  }

  start(targets: readonly RequestTarget[]): void {
    const { clock, timeoutMs, topic, cancel } = this.#options;
    const deadline = after(clock.now(), timeoutMs);
    this.#cleanups.push(
      clock.setTimer(deadline, () => {
        // A node that never got the request cannot run it, so it does not make the outcome unknown.
        if (this.#open === this.#unsure) this.#finish();
        else this.#end(new ClusterError('deadline-exceeded', `no answer on ${topic} within ${timeoutMs} ms`));
      }),
    );
    if (cancel !== undefined) {
      this.#cleanups.push(
        cancel.listen(() => this.#end(new ClusterError('cancelled', `the request on ${topic} was cancelled`))),
      );
    }
    this.#open = targets.length;
    this.#restartStall();
    targets.forEach((target, index) => {
      if (this.#over) return;
      if (target.question === undefined) this.#send(target, index);
      else this.#sendIfWanted(target, target.question, index);
    });
  }

  /** The next answer, or `undefined` at the end. Throws if the request was cancelled or missed its deadline. */
  async next(): Promise<BusEvent | undefined> {
    for (;;) {
      const answer = this.#answers.shift();
      if (answer !== undefined) {
        this.#sources.get(answer.source)?.request(1);
        this.#taken += 1;
        if (this.#taken === this.#options.answersMax) this.stop();
        return answer.event;
      }
      if (this.#error !== undefined) throw this.#error;
      if (this.#over) return undefined;
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
    }
  }

  /** Ends the request with an error; answers that have arrived can still be taken. */
  fail(error: ClusterError): void {
    this.#end(error);
  }

  /** Cancels all running targets. */
  stop(): void {
    this.#end(undefined);
    this.#answers.length = 0;
  }

  #send({ node, ask }: RequestTarget, index: number): void {
    this.#isSent = true;
    this.#keep(index, ask(this.#sinkFor(node, index)));
  }

  #sendIfWanted(target: RequestTarget, question: RequestTarget['ask'], index: number): void {
    const onEnd = (error: ClusterError | undefined): void => {
      if (this.#over) return;
      this.#unsure -= 1;
      if (error === undefined || error.code === 'no-responders') this.#silent.delete(target.node);
      // The request itself is refused in the same way, and that tells the requester why.
      if (error === undefined || error.code === 'unauthorized') this.#send(target, index);
      else this.#sinkFor(target.node, index).onEnd(undefined);
    };
    this.#unsure += 1;
    this.#silent.add(target.node);
    this.#keep(index, question({ onAnswer: () => undefined, onEnd }));
  }

  /** No target will answer any more. */
  #finish(): void {
    if (this.#isSent) return this.#end(undefined);
    const doubt = this.#silent.size === 0 ? '' : `; ${[...this.#silent].join(', ')} could not be asked`;
    this.#end(new ClusterError('no-responders', `no node responds on ${this.#options.topic}${doubt}`));
  }

  /** The request may end while a target is being asked. */
  #keep(index: number, source: AnswerSource): void {
    if (this.#over) source.cancel();
    else if (!this.#ended.has(index)) this.#sources.set(index, source);
  }

  #sinkFor(node: string, index: number): AnswerSink {
    return {
      onAnswer: (value, headers) => {
        if (this.#over) return;
        const metadata = { headers, source: node, expiresAt: undefined, packed: takePackedPart(value) };
        this.#answers.push({ event: new SharedEvent(this.#options.topic, value, metadata), source: index });
        this.#restartStall();
        this.#wakeUp();
      },
      onEnd: (error) => {
        this.#sources.delete(index);
        this.#ended.add(index);
        if (error !== undefined && (isOfHandler(error) || !isOfHandler(this.#lastFault))) this.#lastFault = error;
        this.#open -= 1;
        if (this.#open === 0) this.#finish();
      },
    };
  }

  #restartStall(): void {
    const { clock, stallMs } = this.#options;
    if (stallMs === undefined) return;
    this.#cancelStall?.();
    this.#cancelStall = clock.setTimer(after(clock.now(), stallMs), () => this.#end(undefined));
  }

  #end(error: ClusterError | undefined): void {
    if (this.#over) return;
    this.#over = true;
    this.#error = error;
    this.#cancelStall?.();
    for (const cleanUp of this.#cleanups) cleanUp();
    for (const source of this.#sources.values()) source.cancel();
    this.#sources.clear();
    this.#wakeUp();
  }

  #wakeUp(): void {
    this.#wake?.();
    this.#wake = undefined;
  }
}

/** What a handler said tells the requester more than the failure of another node does. */
function isOfHandler(error: ClusterError | undefined): boolean {
  return error?.ran === true && error.code !== 'no-responders';
}
