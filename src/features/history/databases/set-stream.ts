import type { StreamSettings } from '../../../state/streams/api.ts';
import type { NodeStreams } from '../../../state/streams/api/engine.ts';

/** Creates a stream with these settings, or updates the existing one. */
export async function setStream(streams: NodeStreams, name: string, settings: StreamSettings): Promise<void> {
  const needsUpdate = streams.definitionOf(name) !== undefined && !streams.hasDefinition(name, settings);
  await (needsUpdate ? streams.update(name, settings) : streams.defineIfAbsent(name, settings));
}
