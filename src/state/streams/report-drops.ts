import type { Concerns } from '../../host/concerns.js';
import type { Logs } from '../../io/storage/log.js';
import { logName } from './definition.js';

/** Returns logs for streams that raise a concern when a full disk makes them delete records. */
export function reportDrops(logs: Logs, concerns: Concerns): Logs {
  const report = (log: string, next: number): void => {
    concerns.raise({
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
