import { defineFeature } from '../../host/feature.ts';
import { tagsFor040 } from '../../host/upgrade-from-0.4.ts';
import { streams } from '../../state/streams/feature.ts';
import { streamAccessContract, streamAccessHandlers } from '../../state/streams/stream-access.ts';

/**
 * Registers the service through which guests use recorded streams on any node. A guest is a program, such as the
 * command line, that connects without joining the cluster. This is separate from `serveGuests`, because a node of
 * `scalebus/core` has no streams.
 *
 * It adds two checks to the removal of a stream. `rejectIfInUse` runs before it, and rejects if the stream is in use.
 * `findDeclared` runs after it. It returns `undefined` unless a resource (a configuration document of the cluster)
 * still declares the stream, and otherwise reports whether the stream has already been recreated (`isBack`).
 */
export const guestStreams = defineFeature({
  name: 'streams of guests',
  onLinked: (host) => {
    const rejectIfInUse = async (stream: string): Promise<void> =>
      (await import('./refuse-used-stream.ts')).refuseUsedStream(host, stream);
    const findDeclared = async (stream: string): Promise<{ isBack: boolean } | undefined> => {
      const { streams: running } = await host.use(streams);
      const isDeclared = await running.parts.owners?.hasResource(stream);
      return isDeclared === true ? { isBack: !running.isMissing(stream) } : undefined;
    };
    const handlers = streamAccessHandlers(host.api(streams), {
      defineExactly: async (name, definition) => (await host.use(streams)).streams.defineExactly(name, definition),
      refuseUsed: rejectIfInUse,
      findDeclared,
      explainUnavailable: async (infos) =>
        (await import('../../state/streams/explain-unavailable.ts')).explainUnavailable(host, infos),
    });
    host.clusterParts.rpc.register(streamAccessContract, handlers, { id: 'node', tags: tagsFor040.streamAccess });
  },
});
