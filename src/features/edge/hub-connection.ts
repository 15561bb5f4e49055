import type { FeedingStream } from './source-path.js';

/** One stream that an edge has. */
export interface OfferedStream {
  readonly stream: string;
  /** The id of its log. */
  readonly log: string;
  /** Streams of the hub whose records reach this one. */
  readonly from?: readonly FeedingStream[];
}

/** What one connected edge has. */
export interface EdgeOffer {
  readonly edge: string;
  readonly offered: readonly OfferedStream[];
}

/** One stream of an edge that a stream of the hub collects. */
export interface WantedStream {
  readonly stream: string;
  /** The stream of the hub. */
  readonly target: string;
  readonly topics: readonly string[] | undefined;
  /** Compressors that the hub can read. @defaultValue none */
  readonly accepts?: readonly string[];
}

/** A part of a stream on its way to the hub. */
export interface SentPart {
  /** The hub must have everything before this sequence. */
  readonly from: number;
  readonly chunk: Uint8Array;
  /** The compressor that the chunk was packed with. */
  readonly packed?: string;
}

/** Parts of one log on their way to one stream of the hub. They are stored in the order in which they were sent. */
export interface PartChannel {
  send(part: SentPart): void;
  /**
   * Yields the position that the hub has reached, after each step: everything before it is as safe there as the stream's own records. Rejects
   * when the connection is lost, and with `conflict` when the hub lacks records before a part.
   */
  readonly positions: AsyncIterable<number>;
  close(): void;
}

/** A connection from an edge to its hub. Every method rejects when the connection is lost. */
export interface HubConnection {
  /** The node of the hub. */
  readonly hub: string;
  /** Says what the edge has, and yields what the hub wants, again after each change. Ends with the connection. */
  plan(offered: readonly OfferedStream[], signal: AbortSignal): AsyncIterable<readonly WantedStream[]>;
  /** The next sequence of one life of a log that the hub's stream has not. */
  position(target: string, life: string): Promise<number>;
  /** Begins to send one life of a log. */
  open(wanted: WantedStream, life: string): PartChannel;
  close(): void;
}
