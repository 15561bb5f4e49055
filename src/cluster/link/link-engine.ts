import type { MonotonicMs } from '../../base/clock.js';
import type { Sliced } from '../../base/time/slices.js';
import type { IncomingStream, LinkEndReason, Stream, StreamRequest, StreamSink } from './api.js';
import { longCapability, RsocketEngine, type EngineDeps } from './machine/rsocket-engine.js';
import type { EngineOptions } from './machine/rsocket-options.js';
import type { Setup, SetupRefusal } from './machine/setup.js';
import type { RsocketCounters } from './machine/stream.js';

/**
 * The RSocket engine of a link: the built-in `RsocketEngine`, or another implementation behind an adapter.
 * `RsocketEngine` documents the methods.
 */
export interface LinkEngine {
  readonly counters: RsocketCounters;
  readonly bufferedBytes: number;
  readonly streamCount: number;
  /** Maximum combined size of the metadata and data of one request or item. */
  readonly payloadMaxBytes: number;
  metadataForm: 'scalebus' | 'composite';
  start(setup: Setup): void;
  acceptSetup(): void;
  refuseSetup(refusal: SetupRefusal): void;
  trust(capabilities?: ReadonlySet<string>, payloadMaxBytes?: number): void;
  receive(now: MonotonicMs, bytes: Uint8Array): void;
  open(tag: number, request: StreamRequest, sink: StreamSink): Stream | 'down' | 'full';
  refuseRequests(): void;
  countOf(tag: number): number;
  mark(stream: IncomingStream, tag: number): void;
  flush(now: MonotonicMs): void;
  drained(): void;
  keepAlive(): void;
  shut(code: number, text: string): void;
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
