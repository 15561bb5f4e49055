import type { ExtensionPoint } from '../../../host/feature.ts';
import type { LaneCodec } from '../../../io/codec/api.ts';
import type { Log } from '../../../io/storage/log.ts';
import type { StreamDefinition } from '../api.ts';
import type { NodeStreams } from '../node-streams.ts';

/**
 * The hooks through which the edge feature plugs into streams. An *edge* is a remote site that transfers its records to
 * a central cluster, the *hub*. The extension starts and stops with the streams, because it must protect records that
 * the hub does not have yet before retention can delete them.
 */
export interface StreamsExtension {
  /** The name under which the hub knows this node, or `undefined` if it is not an edge. */
  readonly edge: string | undefined;
  /**
   * Protects the untransferred records of a log. Called for each log that opens, before retention can delete from it.
   */
  readonly hold: ((log: Log, stream: string) => void) | undefined;
  /**
   * Rejects if the `sources` of the definition, the streams that it collects, would send the stream's own records back
   * to it.
   */
  checkSources(stream: string, definition: StreamDefinition): Promise<void>;
  /** Called when the streams of the node are open. */
  start(codec: LaneCodec): void;
  stop(): void;
}

/**
 * The extension point, whose value is a factory of the extension. The factory must not call `streams`, because they do
 * not exist yet. The methods of the extension may.
 */
export const streamsExtension: ExtensionPoint<(streams: () => NodeStreams) => StreamsExtension> = { name: 'streams' };
