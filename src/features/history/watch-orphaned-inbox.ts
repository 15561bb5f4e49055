import type { CancelTimer } from '../../base/clock.ts';
import { partitionName } from '../../base/partition.ts';
import { onGrid } from '../../base/time/grid.ts';
import { healthOf } from '../../host/node-health.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { streams } from '../../state/streams/feature.ts';
import { nodeHistoryName } from './options.ts';

const inbox = `history.${nodeHistoryName}.inbox`;
const periodMs = 30_000;

/**
 * On a node without the `history` option, raises a warning while the node leads an orphaned inbox. The inbox is the
 * stream in which a history records the reports of devices until it has compacted them. If the option is removed from
 * all nodes, that stream keeps recording, but no node drains it. This does not stop the recording, because the option
 * may be missing by mistake.
 */
export function watchOrphanedInbox(host: FeatureHost): void {
  const running = host.find(streams);
  if (running === undefined) return;
  let cancelTimer: CancelTimer | undefined;
  let clearWarning: (() => void) | undefined;
  const leadsRecordingInbox = (): boolean => {
    const placement = running.directory.find(inbox) ?? running.directory.find(partitionName(inbox, 0));
    // `home` is the leader of the stream. A stream records as long as it has topics.
    return placement?.home === host.name && (placement.definition.topics ?? []).length > 0;
  };
  const check = (): void => {
    // A node that compacts a history registers this service, with the name of the history or its partition as the id.
    const compactors = host.clusterParts.rpc.instances('scalebus.history-keeper');
    if (
      !leadsRecordingInbox() ||
      compactors.some(({ id }) => id === nodeHistoryName || id === `part-0.${nodeHistoryName}`)
    ) {
      clearWarning?.();
      return;
    }
    clearWarning = healthOf(host).raise({
      kind: 'stopped',
      subject: `stream ${inbox}`,
      message:
        'It records the reports of devices, but no node has the option history. So it grows to its limit, and then refuses them.',
      remedy: 'Give the nodes the option history again, or remove the stream.',
    });
  };
  const updateTimer = (): void => {
    if (leadsRecordingInbox()) {
      cancelTimer ??= onGrid(host.parts.clock, periodMs, check);
      return;
    }
    cancelTimer?.();
    cancelTimer = undefined;
    clearWarning?.();
  };
  const unlisten = running.streams.listen(updateTimer);
  updateTimer();
  host.stopRequested.listen(() => {
    unlisten();
    cancelTimer?.();
  });
}
