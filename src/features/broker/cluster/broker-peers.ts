import { emptyBytes } from '../../../core/bytes.js';
import { after, type Clock } from '../../../core/clock.js';
import type { Unlisten } from '../../../core/listeners.js';
import type { PeerReply, PeerRequest } from '../machine/slot/commands.js';
import { decode, encode } from '../machine/slot/layout.js';
import { replyLayout, requestLayout } from '../machine/slot/peer-wire.js';
import { ignoringSink } from '../../../cluster/link/machine/ignoring-sink.js';
import {
  type IncomingStream,
  type Links,
  streamErrorCodes,
  type StreamFault,
  type StreamSink,
} from '../../../cluster/link/api.js';

/** The part of the links that a broker uses. */
export type BrokerLinks = Pick<Links, 'self' | 'findLink' | 'serve'>;

/** Answers a request of a node. It MUST NOT reject. */
export type ServePeer = (request: PeerRequest, node: string) => Promise<PeerReply>;

/** Requests between the brokers of a cluster, this one included. */
export class BrokerPeers {
  readonly self: string;
  /** The other nodes that run a broker, each with the address for its clients. */
  others: ReadonlyMap<string, string | undefined> = new Map();
  readonly #links: BrokerLinks;
  readonly #clock: Clock;
  readonly #serve: ServePeer;
  readonly #onAsk: () => void;
  #unlisten: Unlisten | undefined;

  constructor(links: BrokerLinks, clock: Clock, serve: ServePeer, onAsk: () => void) {
    this.self = links.self.name;
    this.#links = links;
    this.#clock = clock;
    this.#serve = serve;
    this.#onAsk = onAsk;
  }

  start(): void {
    this.#unlisten = this.#links.serve('mqtt', (incoming) => this.#accept(incoming));
  }

  stop(): void {
    this.#unlisten?.();
    this.others = new Map();
  }

  isBroker(node: string): boolean {
    return node === this.self || this.others.has(node);
  }

  /** Resolves with `undefined` if no reply came; the request may have run then. An older broker has no answers to a question that it does not know. */
  ask(node: string, request: PeerRequest): Promise<PeerReply | undefined> {
    if (node === this.self) return this.#serve(request, node);
    this.#onAsk();
    return new Promise((resolve) => {
      const end = (reply?: PeerReply): void => {
        cancelTimer();
        resolve(reply);
      };
      const cancelTimer = this.#clock.setTimer(after(this.#clock.now(), replyMsMax), () => {
        if (typeof stream === 'object') stream.cancel();
        end();
      });
      const stream = this.#links.findLink(node)?.open(
        {
          kind: 'mqtt',
          interaction: 'response',
          metadata: emptyBytes,
          data: encode(requestLayout, request),
          credit: 1,
        },
        {
          ...ignoringSink,
          onNext: (payload) => end(decode(replyLayout, payload.data())),
          onFail: (fault) => end(isUnknownQuestion(request, fault) ? { confirmed: [], answers: [] } : undefined),
        },
      );
      if (typeof stream !== 'object') end();
    });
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

function isUnknownQuestion({ kind }: PeerRequest, fault: StreamFault): boolean {
  return (
    (kind === 'wills' || kind === 'retained' || kind === 'receipts') &&
    fault.kind === 'remote' &&
    fault.code === streamErrorCodes.invalid
  );
}

/** A request ends with the message that reaches this size. */
export const requestBytes = 1_048_576;

/** What a command or a notice counts without its message. */
export const itemBytes = 256;

/** What a command or a notice counts for the limits. */
export function sizeOf(item: { readonly kind: string; readonly message?: Uint8Array | undefined }): number {
  // A page of retained messages is large in the reply.
  return (item.kind === 'read' ? 32_768 : itemBytes) + (item.message?.length ?? 0);
}

const replyMsMax = 5000;
