import type { NodeHealth } from '../../host/node-health.ts';
import type { Log } from '../../io/storage/log.ts';

/** Raises a warning when files of an unreplicated stream were deleted. */
export function reportMissingFiles(log: Log, stream: string, health: NodeHealth): void {
  log.listenMissing?.(() => {
    health.raise({
      kind: 'lost',
      subject: `files of stream ${stream}`,
      message: `Files with records from sequence ${log.missingFrom} on were deleted or replaced, and the stream has no other replica.`,
      remedy: 'Find out what changes files in the data directory. Run three voters, so that the stream has replicas.',
    });
  });
}
