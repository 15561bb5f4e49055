import { ignoringSink } from '../link/machine/ignoring-sink.ts';
import { emptyBytes } from '../../base/bytes.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { type IncomingStream, type Links, streamErrorCodes, type StreamSink } from '../link/api.ts';

/**
 * Carries gossip datagrams over links (TCP connections between nodes) where UDP does not get through, so that a member
 * is not suspected for that alone. A probe and its response travel on one stream of the link, as an RSocket
 * request-response. It does nothing until links are attached.
 */
export class SwimStreams {
  readonly #receive: (from: string, bytes: Uint8Array) => void;
  readonly #timeoutMs: number;
  #links: Links | undefined;
  #stopServing: Unlisten | undefined;
  #pendingExchanges = 0;
  /** The response captured while `receive` handles a datagram from a stream. */
  #response: Uint8Array | undefined;

  /** `receive` handles a datagram. Whatever it sends to the same address before it returns is the response. */
  constructor(receive: (from: string, bytes: Uint8Array) => void, timeoutMs: number) {
    this.#receive = receive;
    this.#timeoutMs = timeoutMs;
  }

  attach(links: Links): void {
    this.detach();
    this.#links = links;
    this.#stopServing = links.serve('swim', (incoming) => this.#accept(incoming));
  }

  detach(): void {
    this.#stopServing?.();
    this.#stopServing = undefined;
    this.#links = undefined;
  }

  /** Captures the response to a datagram that arrived over a stream. Returns false for any other address. */
  captureResponse(to: string, bytes: Uint8Array): boolean {
    if (to !== streamAddress) return false;
    this.#response = bytes.slice();
    return true;
  }

  /** Sends a datagram as a request over a stream. `receive` gets the response, if there is one. */
  exchange(address: string, name: string, bytes: Uint8Array): void {
    if (this.#links === undefined || this.#pendingExchanges >= exchangesMax) return;
    this.#pendingExchanges += 1;
    const request = { address, name, kind: 'swim', data: bytes.slice(), timeoutMs: this.#timeoutMs } as const;
    this.#links.exchange(request, (response) => {
      this.#pendingExchanges -= 1;
      if (response !== undefined && this.#links !== undefined) this.#receive(address, response);
    });
  }

  #accept({ stream, payload, interaction }: IncomingStream): StreamSink {
    // `'response'` is RSocket's request-response. Streams of other kinds are rejected.
    const response = interaction === 'response' ? this.#handleRequest(payload.data()) : undefined;
    if (response === undefined) stream.fail(streamErrorCodes.rejected, emptyBytes);
    else stream.nextAndComplete(emptyBytes, response);
    return ignoringSink;
  }

  #handleRequest(bytes: Uint8Array): Uint8Array | undefined {
    this.#response = undefined;
    this.#receive(streamAddress, bytes);
    return this.#response;
  }
}

/** Pseudo-address of the sender of a datagram that arrived over a stream. */
const streamAddress = 'stream';
/** Maximum concurrent exchanges. A node probes one member at a time, so more than this means that streams hang. */
const exchangesMax = 8;
