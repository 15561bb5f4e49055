/**
 * The interface through which an edge (a remote node) sends its streams to its hub, the central cluster. The edge
 * offers its streams, and the hub selects those that it collects, which means copies into streams of its own. Records
 * are sent by generation, the records that were appended to a log during one opening. A position is the first sequence
 * that the hub does not have.
 */
import type { FeedingStream } from './source-path.ts';

/** A stream that an edge offers to its hub. */
export interface OfferedStream {
  readonly stream: string;
  /** The id of its log. */
  readonly log: string;
  /** Streams of the hub whose records reach this one. */
  readonly from?: readonly FeedingStream[];
}

/** The streams that one connected edge offers. */
export interface EdgeOffer {
  readonly edge: string;
  readonly offered: readonly OfferedStream[];
}

/** One stream of an edge that a stream of the hub collects. */
export interface CollectedStream {
  readonly stream: string;
  /** The stream of the hub that collects it. */
  readonly target: string;
  readonly topics: readonly string[] | undefined;
  /** Compressors that the hub can read. @defaultValue none */
  readonly accepts?: readonly string[];
}

/** A chunk of a stream that is sent to the hub. */
export interface SentPart {
  /** The hub must already have all records before this sequence. */
  readonly from: number;
  readonly chunk: Uint8Array;
  /** Name of the compressor with which the chunk was compressed. */
  readonly packed?: string;
}

/** Sends the chunks of one log to one stream of the hub, which stores them in order. */
export interface PartChannel {
  send(part: SentPart): void;
  /**
   * Yields the hub's position after each write. All records before it are as durable as the hub stream's own records.
   * Rejects when the connection is lost, and with `conflict` when the hub is missing records before a chunk.
   */
  readonly positions: AsyncIterable<number>;
  close(): void;
}

/** A connection from an edge to its hub. Every method rejects when the connection is lost. */
export interface HubConnection {
  /** Name of the hub node. */
  readonly hub: string;
  /**
   * Offers the edge's streams, and yields those that the hub collects, initially and after each change. Ends with the
   * connection.
   */
  plan(offered: readonly OfferedStream[], signal: AbortSignal): AsyncIterable<readonly CollectedStream[]>;
  /** Returns the first sequence of a log generation that the hub's stream does not have yet. */
  position(target: string, generation: string): Promise<number>;
  /** Opens a channel that sends one generation of a log. */
  open(requested: CollectedStream, generation: string): PartChannel;
  close(): void;
}
