/**
 * The limits of the RSocket engine, which runs the protocol on one connection. A slab is one of the pooled buffers, of
 * 64 KiB by default, into which the engine encodes its frames. The credit of a stream is the number of items that it
 * may send now.
 */
import { frameBytesMax, metadataBytesMax, payloadBytesMax } from '../../../base/limits.ts';

/** Limits of one connection. */
export interface EngineOptions {
  /** Longest frame that is accepted. RSocket allows 24 bits of length. @defaultValue 16777215 */
  readonly frameMaxBytes: number;
  /** Longest frame that is accepted before the peer has proved its identity. @defaultValue 65536 */
  readonly untrustedFrameMaxBytes: number;
  /** Longest payload that may arrive in fragments. @defaultValue 67108864 */
  readonly payloadMaxBytes: number;
  /** Longest metadata of one request or item. @defaultValue 65536 */
  readonly metadataMaxBytes: number;
  /** Bytes of all unfinished payloads of one connection. @defaultValue 134217728 */
  readonly assemblyMaxBytes: number;
  /** Maximum concurrent streams that each side may open. @defaultValue 65536 */
  readonly streamsMax: number;
  /** Longer payloads are sent by reference, in fragments. At most a third of a slab. @defaultValue 16896: 16 KiB and space for metadata */
  readonly longPayloadBytes: number;
  /** Payload bytes of one fragment. With some libraries the time to join fragments grows with their number squared. @defaultValue 65536 */
  readonly fragmentMaxBytes: number;
  /** Fragment bytes written in one turn of the event loop. @defaultValue 262144 */
  readonly turnMaxBytes: number;
  /** Smallest window for long payloads while short frames use the connection too; see `flow-window.ts`. @defaultValue 262144 */
  readonly longWindowBytes: number;
  /** When more bytes than this wait, `credit` of every stream is 0. @defaultValue 1048576 */
  readonly highWaterBytes: number;
  /**
   * When more bytes than this wait, no stream can be opened, and a peer that does not read its responses is
   * disconnected. @defaultValue 67108864
   */
  readonly bufferedMaxBytes: number;
  /** Malformed frames after which the connection ends. @defaultValue 64 */
  readonly malformedMax: number;
  /** The first stream id, for tests: odd for a client, even for a server. @defaultValue 1 or 2 */
  readonly firstStreamId: number | undefined;
}

/** Fills in the defaults. */
export function resolveEngineOptions(options: Partial<EngineOptions> = {}): EngineOptions {
  return { ...engineDefaults, ...options };
}

const engineDefaults: EngineOptions = {
  frameMaxBytes: frameBytesMax,
  untrustedFrameMaxBytes: 65_536,
  payloadMaxBytes: payloadBytesMax,
  metadataMaxBytes: metadataBytesMax,
  assemblyMaxBytes: 134_217_728,
  streamsMax: 65_536,
  longPayloadBytes: 16_896,
  fragmentMaxBytes: 65_536,
  turnMaxBytes: 262_144,
  longWindowBytes: 262_144,
  highWaterBytes: 1_048_576,
  bufferedMaxBytes: 67_108_864,
  malformedMax: 64,
  firstStreamId: undefined,
};
