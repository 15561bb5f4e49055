import type { MonotonicMs } from '../../base/clock.js';
import type { Sliced } from '../../base/time/slices.js';
import type { IncomingStream, LinkEnd, Stream, StreamRequest, StreamSink } from './api.js';
import { longCapability, RsocketEngine, type EngineDeps } from './machine/rsocket-engine.js';
import type { EngineOptions } from './machine/rsocket-options.js';
import type { Setup, SetupRefusal } from './machine/setup.js';
import type { RsocketCounters } from './machine/stream.js';

/** The RSocket engine of a link: our own `RsocketEngine`, or another one behind an adapter. */
export interface LinkEngine {
  readonly counters: RsocketCounters;
  readonly bufferedBytes: number;
  readonly streamCount: number;
  /** Most bytes that metadata and data of one request or item may have together. */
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
  /** Yields after each stream. */
  endStreams(reason: LinkEnd): Sliced<void>;
}

/** Creates the engine of one connection. */
export type EngineFactory = (deps: EngineDeps, options: EngineOptions) => LinkEngine;

/** Creates our own engine. */
export const createOwnEngine: EngineFactory = (deps, options) => new RsocketEngine(deps, options);

/** Features of an engine beyond RSocket, for `LinkOptions.capabilities`. */
export function capabilitiesOf(factory: EngineFactory): readonly string[] {
  return factory === createOwnEngine ? [longCapability] : [];
}
