import { historyTag } from '../../features/history/api/legacy-tag.js';
import { defineFeature } from '../../host/feature.js';
import { streams } from '../../state/streams/feature.js';
import { streamAccessContract, streamAccessHandlers } from '../../state/streams/stream-access.js';

/**
 * Lets guests use streams on any node. It is separate from `serveGuests`, because a node of `scalebus/core` has no
 * streams.
 */
export const guestStreams = defineFeature({
  name: 'streams of guests',
  onLinked: (host) => {
    const refuseUsed = async (stream: string): Promise<void> =>
      (await import('./refuse-used-stream.js')).refuseUsedStream(host, stream);
    const findDeclared = async (stream: string): Promise<{ isBack: boolean } | undefined> => {
      const { streams: running } = await host.use(streams);
      const isDeclared = await running.parts.owners?.hasResource(stream);
      return isDeclared === true ? { isBack: !running.isMissing(stream) } : undefined;
    };
    const handlers = streamAccessHandlers(host.api(streams), { refuseUsed, findDeclared });
    host.clusterParts.rpc.register(streamAccessContract, handlers, {
      id: 'node',
      tags: { [historyTag.name]: '' },
    });
  },
});
