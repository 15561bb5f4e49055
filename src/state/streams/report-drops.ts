import type { NodeHealth } from '../../host/node-health.ts';
import type { Log, Logs } from '../../io/storage/log.ts';
import { logName } from './definition.ts';

/** Raises a warning when files of an unreplicated stream were deleted. */
export function reportMissingFiles(log: Log, stream: string, health: NodeHealth): void {
  log.listenMissing?.(() => {
    health.raise({
      kind: 'lost',
      subject: `files of stream ${stream}`,
      message: `Files with records from sequence ${log.missingFrom} on were deleted or replaced, and the stream has no other replica.`,
      remedy: 'Find out what changes files in the data directory. Replicate the stream with the option copies.',
    });
  });
}

/** Wraps the logs of streams, so that they raise a warning when a full disk makes them delete records. */
export function reportDrops(logs: Logs, health: NodeHealth): Logs {
  const report = (log: string, next: number): void => {
    health.raise({
      kind: 'lost',
      subject: `stream ${log.slice(logName('').length)}`,
      message: `The disk was nearly full, so this node deleted the records before sequence ${next}.`,
      remedy: "Free space on the disk. Give the stream a retention, or whenFull: 'refuse'.",
    });
  };
  return {
    open: (name, options) => logs.open(name, { ...options, onDropped: (_from, next) => report(name, next) }),
    list: () => logs.list(),
    remove: (name) => logs.remove(name),
  };
}
