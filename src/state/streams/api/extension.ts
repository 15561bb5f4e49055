import type { ExtensionPoint } from '../../../host/feature.js';
import type { LaneCodec } from '../../../io/codec/api.js';
import type { Log } from '../../../io/storage/log.js';
import type { StreamDefinition } from '../api.js';
import type { NodeStreams } from '../node-streams.js';

/** What carries records between clusters. It starts and stops with the streams, because it must hold their records first. */
export interface StreamsExtension {
  /** The name of this node as an edge. */
  readonly edge: string | undefined;
  /** Called for each log that opens, before retention can delete from it. */
  readonly hold: ((log: Log) => void) | undefined;
  /** Rejects if a stream with these sources would get its own records back. */
  checkSources(stream: string, definition: StreamDefinition): Promise<void>;
  /** Called when the streams of the node are open. */
  start(codec: LaneCodec): void;
  stop(): void;
}

/** Its value makes the extension. `streams` works from the first call of a method on. */
export const streamsExtension: ExtensionPoint<(streams: () => NodeStreams) => StreamsExtension> = { name: 'streams' };
