import type { MonotonicMs } from '../../base/clock.ts';
import type { Sliced } from '../../base/time/slices.ts';
import type { IncomingStream, LinkEndReason, Stream, StreamRequest, StreamSink } from './api.ts';
import { longCapability, RsocketEngine, type EngineDeps } from './machine/rsocket-engine.ts';
import type { EngineOptions } from './machine/rsocket-options.ts';
import type { Setup, SetupRefusal } from './machine/setup.ts';
import type { RsocketCounters } from './machine/stream.ts';

/**
 * The RSocket protocol implementation behind one *link*, a connection to a node or client. The link passes received
 * bytes to it, and it turns them into streams. It is the built-in `RsocketEngine`, or another implementation behind an
 * adapter.
 */
export interface LinkEngine {
  readonly counters: RsocketCounters;
  readonly bufferedBytes: number;
  readonly streamCount: number;
  /** Maximum combined size of the metadata and data of one request or item. */
  readonly payloadMaxBytes: number;
  /** The format of metadata in the peer's requests: `scalebus` for nodes and guests, `composite` for other clients. */
  metadataForm: 'scalebus' | 'composite';
  start(setup: Setup): void;
  acceptSetup(): void;
  refuseSetup(refusal: SetupRefusal): void;
  /** Lifts the restrictions for an unauthenticated peer, and enables the extensions that both sides support. */
  trust(capabilities?: ReadonlySet<string>, payloadMaxBytes?: number): void;
  receive(now: MonotonicMs, bytes: Uint8Array): void;
  /**
   * Opens a stream. `tag` is a byte that is sent before the metadata and names the kind of stream, such as `rpc` or
   * `bus`, or -1 for none. Returns `'down'` or `'full'` if nothing was sent.
   */
  open(tag: number, request: StreamRequest, sink: StreamSink): Stream | 'down' | 'full';
  refuseRequests(): void;
  /** Returns the number of open streams of both sides with this tag. */
  countOf(tag: number): number;
  /** Sets the tag of a stream that the peer opened, so that `countOf` includes it. */
  mark(stream: IncomingStream, tag: number): void;
  flush(now: MonotonicMs): void;
  /** Called when the send buffer of the connection is empty again. */
  drained(): void;
  keepAlive(): void;
  /** Sends an ERROR frame and ends the connection. */
  shut(code: number, text: string): void;
  /** Stops reading and writing, without notifying the streams yet. */
  freeze(): void;
  /** Fails all open streams, yielding after each one. */
  endStreams(reason: LinkEndReason): Sliced<void>;
}

/** Creates the engine of one connection. */
export type EngineFactory = (deps: EngineDeps, options: EngineOptions) => LinkEngine;

/** Creates the built-in engine. */
export const createOwnEngine: EngineFactory = (deps, options) => new RsocketEngine(deps, options);

/** The RSocket extensions that an engine supports, for `LinkOptions.capabilities`. */
export function capabilitiesOf(factory: EngineFactory): readonly string[] {
  return factory === createOwnEngine ? [longCapability] : [];
}
