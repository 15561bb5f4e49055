import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { PayloadView } from '../../../base/payload-view.ts';
import { Assemblies } from './assemblies.ts';
import type { Assembly } from './assembly.ts';
import * as frame from './frame.ts';
import type { EngineOptions } from './rsocket-options.ts';
import type { SlabPool } from './send-buffer.ts';

/** A rejected payload. `type` is the type of its first frame. */
export interface RefusedPayload {
  readonly why: 'too-large' | 'malformed';
  readonly type: number;
}

interface UnfinishedPayload {
  /** The fragments received so far. */
  assembly: Assembly | undefined;
  /** The first frame, up to where its payload begins. */
  readonly head: Uint8Array;
}

/**
 * Maximum number of remembered stream ids whose payload was rejected, so that its further fragments are dropped too. An
 * id is normally cleared by the last fragment, but a sender stops after a rejection, so that fragment rarely arrives.
 */
const droppedMax = 1024;

/**
 * Reassembles RSocket fragments into whole frames, within the limits of a connection. The adapter for the rsocket-js
 * library passes each received frame through it, because that library enforces no limits itself.
 */
export class JoinedFrames {
  readonly #assemblies: Assemblies;
  readonly #options: EngineOptions;
  readonly #unfinished = new Map<number, UnfinishedPayload>();
  readonly #droppedIds = new BoundedMap<number, true>(droppedMax);
  readonly #view = new PayloadView();

  constructor(options: EngineOptions, pool: SlabPool) {
    this.#options = options;
    this.#assemblies = new Assemblies(options, pool);
  }

  /** Lowers the size limit of reassembled payloads. */
  limit(payloadMaxBytes: number): void {
    this.#assemblies.limit(payloadMaxBytes);
  }

  /**
   * Takes a frame of a stream, without its length field. Returns a whole frame or a rejection, or `undefined` while
   * fragments are missing or being dropped.
   */
  take(id: number, bytes: Uint8Array): Uint8Array | RefusedPayload | undefined {
    const type = typeOf(bytes);
    const headBytes = headBytesByType.get(type);
    if (headBytes === undefined) return bytes;
    // Bytes 4 and 5 of a frame hold its type (upper 6 bits) and its flags (lower 10). A frame with both `flagFollows`
    // and `flagComplete` counts as the last fragment.
    const flags = (((bytes[4] ?? 0) << 8) | (bytes[5] ?? 0)) & 0x3ff;
    const follows = (flags & (frame.flagFollows | frame.flagComplete)) === frame.flagFollows;
    if (this.#droppedIds.get(id) === true) {
      if (!follows) this.#droppedIds.delete(id);
      return undefined;
    }
    const result = this.#add(id, bytes, { headBytes, flags, follows });
    if (typeof result !== 'string') return result;
    const firstFrame = this.#unfinished.get(id)?.head ?? bytes;
    this.#discardUnfinished(id);
    if (follows) this.#droppedIds.set(id, true);
    return { why: result, type: typeOf(firstFrame) };
  }

  /** Drops the unfinished payload of a stream that has ended, and its remaining fragments. */
  drop(id: number): void {
    if (this.#discardUnfinished(id)) this.#droppedIds.set(id, true);
  }

  #add(
    id: number,
    bytes: Uint8Array,
    { headBytes, flags, follows }: { readonly headBytes: number; readonly flags: number; readonly follows: boolean },
  ): Uint8Array | RefusedPayload['why'] | undefined {
    const hasMetadata = (flags & frame.flagMetadata) !== 0;
    const start = headBytes + (hasMetadata ? frame.metadataLengthBytes : 0);
    const dataStart = start + (hasMetadata ? frame.readU24(bytes, headBytes) : 0);
    if (dataStart > bytes.length) return 'malformed';
    let unfinished = this.#unfinished.get(id);
    if (unfinished === undefined) {
      if (!follows) return dataStart - start > this.#options.metadataMaxBytes ? 'too-large' : bytes;
      if (this.#unfinished.size >= this.#options.streamsMax) return 'too-large';
      unfinished = { assembly: undefined, head: new Uint8Array(bytes.subarray(0, headBytes)) };
      this.#unfinished.set(id, unfinished);
    }
    const result = this.#assemblies.add(unfinished, flags, this.#view.set(bytes, start, dataStart, bytes.length));
    this.#view.release?.();
    if (result !== 'added') return result;
    if (follows) return undefined;
    this.#unfinished.delete(id);
    const assembly = this.#assemblies.take(unfinished);
    return assembly && toFrame(unfinished.head, assembly);
  }

  #discardUnfinished(id: number): boolean {
    const unfinished = this.#unfinished.get(id);
    if (unfinished !== undefined) this.#assemblies.take(unfinished)?.drop();
    return this.#unfinished.delete(id);
  }
}

/** Bytes before the payload, for each frame type that has one. */
const headBytesByType: ReadonlyMap<number, number> = new Map([
  [frame.typePayload, frame.headerBytes],
  [frame.typeRequestResponse, frame.headerBytes],
  [frame.typeRequestFnf, frame.headerBytes],
  [frame.typeRequestStream, frame.headerBytes + 4],
  [frame.typeRequestChannel, frame.headerBytes + 4],
]);

function typeOf(bytes: Uint8Array): number {
  return (bytes[4] ?? 0) >>> 2;
}

function toFrame(head: Uint8Array, assembly: Assembly): Uint8Array {
  const { bytes, metadataLength } = assembly.toView(new PayloadView());
  const flags = assembly.flags & ~frame.flagFollows;
  const lengthBytes = (flags & frame.flagMetadata) === 0 ? 0 : frame.metadataLengthBytes;
  const frameBytes = new Uint8Array(head.length + lengthBytes + bytes.length);
  frameBytes.set(head);
  // Overwrite type and flags with the combined flags of all fragments.
  frameBytes.set([(typeOf(head) << 2) | (flags >>> 8), flags], 4);
  if (lengthBytes > 0) frame.writeU24(frameBytes, head.length, metadataLength);
  frameBytes.set(bytes, head.length + lengthBytes);
  return frameBytes;
}
