import type { ExtensionPoint } from '../../../host/feature.js';
import type { LaneCodec } from '../../../io/codec/api.js';
import type { Log } from '../../../io/storage/log.js';
import type { StreamDefinition } from '../api.js';
import type { NodeStreams } from '../node-streams.js';

/**
 * The hooks through which the edge feature, which transfers records between clusters, plugs into streams. It starts and
 * stops with the streams, because it must protect records that the hub does not have yet before retention can delete
 * them.
 */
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

/**
 * The extension point, whose value is a factory of the extension. `streams` may be called only once a method of the
 * extension has been called.
 */
export const streamsExtension: ExtensionPoint<(streams: () => NodeStreams) => StreamsExtension> = { name: 'streams' };
