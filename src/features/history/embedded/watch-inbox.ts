import type { CancelTimer, Clock } from '../../../base/clock.ts';
import { onGrid } from '../../../base/time/grid.ts';
import type { NodeHealth } from '../../../host/node-health.ts';
import type { HistoryStreams } from './history-streams.ts';

const periodMs = 5000;
/** Fill level of the inbox that raises the warning. A leader that keeps up has at most half of the inbox unflushed. */
const warnFraction = 0.75;

/**
 * Raises a warning before the inbox of an embedded history is full. The inbox is the stream in which reports wait for
 * compaction, and a full one refuses them. Only the node that leads the stream warns. Returns a function that stops
 * watching.
 */
export function watchInbox(streams: HistoryStreams, bytesMax: number, clock: Clock, health: NodeHealth): CancelTimer {
  let clearWarning: (() => void) | undefined;
  const stop = onGrid(clock, periodMs, () => {
    const log = streams.streams.local?.findLog(streams.nameOf('inbox'));
    const fraction = log === undefined ? 0 : log.bytesFrom(log.first) / bytesMax;
    if (fraction < warnFraction) {
      clearWarning?.();
      return;
    }
    clearWarning = health.raise({
      kind: 'at-risk',
      subject: `the inbox of history ${streams.history}`,
      message: `It has ${Math.min(100, Math.floor(fraction * 100))} % of its ${bytesMax} bytes. A full inbox refuses reports and writes.`,
      remedy: streams.isAtEdge
        ? 'Connect the edge to its hub, or raise inboxMax of the history.'
        : 'Raise inboxMax of the history to gain time. If it cannot compact, end the cause. Otherwise write more slowly, or give some products a history of their own.',
    });
  });
  return () => {
    stop();
    clearWarning?.();
  };
}
