import { emptyBytes } from '../../../base/bytes.ts';
import { after, type CancelTimer, type Clock, type MonotonicMs } from '../../../base/clock.ts';
import { type Live, LiveList } from '../../../base/collections/live-list.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { PayloadView } from '../../../base/payload-view.ts';
import type { Command, Notice, PeerReply, PeerRequest } from '../machine/slot/commands.ts';
import { decode, encode } from '../machine/slot/layout.ts';
import { replyLayout, requestLayout } from '../machine/slot/peer-wire.ts';
import { ignoringSink } from '../../../cluster/link/machine/ignoring-sink.ts';
import {
  type IncomingStream,
  type Links,
  type Stream,
  streamErrorCodes,
  type StreamSink,
} from '../../../cluster/link/api.ts';

/** The subset of `Links` that a broker uses. */
export type BrokerLinks = Pick<Links, 'self' | 'findLink' | 'links' | 'listen' | 'serve'>;

/** Handles a request from a node. It MUST NOT reject. */
export type ServePeer = (request: PeerRequest, node: string) => Promise<PeerReply>;

/**
 * The request-response transport between the MQTT brokers of a cluster. It carries the commands for sessions and
 * retained messages, among others, over the RSocket link between two nodes. A request to this node itself is served
 * directly, without encoding.
 */
export class BrokerPeers {
  readonly self: string;
  /** The other broker nodes, each with the address that it advertises to clients. */
  others: ReadonlyMap<string, string | undefined> = new Map();
  readonly #links: BrokerLinks;
  readonly #clock: Clock;
  readonly #serve: ServePeer;
  readonly #onRequest: () => void;
  readonly #openRequests = new LiveList<OpenRequest>();
  /** One timer for all open requests, because a timer per request costs more than a small request. */
  #cancelTimer: CancelTimer | undefined;
  #unlisten: Unlisten | undefined;
  #isStopped = false;
  readonly #removeRequest = (pending: OpenRequest): void => {
    this.#openRequests.delete(pending);
    this.#dropUnusedTimer();
  };

  constructor(links: BrokerLinks, clock: Clock, serve: ServePeer, onRequest: () => void) {
    this.self = links.self.name;
    this.#links = links;
    this.#clock = clock;
    this.#serve = serve;
    this.#onRequest = onRequest;
  }

  start(): void {
    this.#unlisten = this.#links.serve('mqtt', (incoming) => this.#accept(incoming));
  }

  stop(): void {
    this.#unlisten?.();
    this.others = new Map();
    this.#isStopped = true;
    this.#dropUnusedTimer();
  }

  isBroker(node: string): boolean {
    return node === this.self || this.others.has(node);
  }

  /** Sends a request. Resolves with `undefined` if no reply came, in which case the request may still have run. */
  request(node: string, request: PeerRequest): Promise<PeerReply | undefined> {
    if (node === this.self) return this.#serve(request, node);
    this.#onRequest();
    return new Promise((resolve) => {
      const pending = new OpenRequest(after(this.#clock.now(), replyMsMax), this.#removeRequest, resolve);
      this.#openRequests.add(pending);
      this.#armTimer(pending);
      const data = encode(requestLayout, request);
      const stream = this.#links
        .findLink(node)
        ?.open({ kind: 'mqtt', interaction: 'response', metadata: emptyBytes, data, credit: 1 }, pending);
      if (typeof stream === 'object') pending.stream = stream;
      else pending.end(undefined);
    });
  }

  /**
   * Starts the timer unless it is running. All requests have the same timeout, so a running timer is never too late for
   * a newer one.
   */
  #armTimer({ deadlineAt }: OpenRequest): void {
    this.#cancelTimer ??= this.#clock.setTimer(deadlineAt, () => this.#endLateRequests());
  }

  /**
   * Cancels the idle timer after `stop`, when it would keep the process alive. Until then, it is left running for the
   * next request.
   */
  #dropUnusedTimer(): void {
    if (!this.#isStopped || this.#openRequests.size > 0) return;
    this.#cancelTimer?.();
    this.#cancelTimer = undefined;
  }

  #endLateRequests(): void {
    const now = this.#clock.now();
    this.#cancelTimer = undefined;
    for (const pending of this.#openRequests.all()) {
      if (pending.deadlineAt > now) {
        this.#armTimer(pending);
        return;
      }
      pending.stream?.cancel();
      pending.end(undefined);
    }
  }

  #accept({ stream, payload, interaction }: IncomingStream): StreamSink {
    const { role, name } = stream.link.peer;
    const request = role === 'peer' && interaction === 'response' ? decode(requestLayout, payload.data()) : undefined;
    if (request === undefined) stream.fail(streamErrorCodes.invalid, emptyBytes);
    else {
      void this.#serve(request, name).then((reply) => stream.nextAndComplete(emptyBytes, encode(replyLayout, reply)));
    }
    return ignoringSink;
  }
}

/** A request that waits for its reply. */
class OpenRequest implements StreamSink, Live<OpenRequest> {
  readonly deadlineAt: MonotonicMs;
  stream: Stream | undefined;
  /** The fields with which `LiveList`, an intrusive linked list, links this request. */
  liveNext: OpenRequest | undefined;
  livePrevious: OpenRequest | undefined;
  isLive = false;
  readonly #onEnd: (pending: OpenRequest) => void;
  readonly #resolve: (reply: PeerReply | undefined) => void;

  constructor(
    deadlineAt: MonotonicMs,
    onEnd: (pending: OpenRequest) => void,
    resolve: (reply: PeerReply | undefined) => void,
  ) {
    this.deadlineAt = deadlineAt;
    this.#onEnd = onEnd;
    this.#resolve = resolve;
  }

  end(reply: PeerReply | undefined): void {
    this.#onEnd(this);
    this.#resolve(reply);
  }

  onNext(payload: PayloadView): void {
    this.end(decode(replyLayout, payload.data()));
  }

  onFail(): void {
    this.end(undefined);
  }

  onComplete(): void {}

  onCredit(): void {}

  onCancel(): void {}
}

/** Size at which a request takes no further commands or notices. */
export const requestBytes = 1_048_576;

/** Nominal size of a command or a notice, without its message. */
export const itemBytes = 256;

/** Estimates the size of a command or a notice, for the limits of requests and queues. */
export function sizeOf(item: Command | Notice): number {
  if (item.kind === 'route') return itemBytes + (item.route.hashes?.digits.length ?? 0);
  // A `read` counts as large, because its reply has a page of retained messages.
  return (item.kind === 'read' ? 32_768 : itemBytes) + ('message' in item ? (item.message?.length ?? 0) : 0);
}

const replyMsMax = 5000;
