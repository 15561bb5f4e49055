import type { Clock } from '../../base/clock.ts';
import { ruleReplayConsumer } from '../../cluster/access/system-names.ts';
import type { PartialLag } from '../../host/lags.ts';
import type { Log } from '../../io/storage/log.ts';
import { backlogToSinkId } from '../sinks/api/backlog-names.ts';
import { findBacklogPosition } from './backlog-streams.ts';
import { findDeadLetterRule } from './filling-streams.ts';
import type { LocalStreams } from './local-streams.ts';
import { findRecordTime } from './record-time.ts';

/** Returns the lag of a reader at a position in a log: how many records wait for it, and the age of the oldest. */
export function findLogLag(log: Log, position: number, clock: Clock): Pick<PartialLag, 'waiting' | 'findOldestMs'> {
  const from = Math.max(position, log.first);
  const findOldestMs = async (): Promise<number> => {
    const timeMs = await findRecordTime(log, from);
    return timeMs === undefined ? 0 : clock.wallMs() - timeMs;
  };
  return { waiting: log.end - from, findOldestMs };
}

/**
 * Returns the lags of the streams that this node leads: one for each consumer, and one for each backlog, which is a
 * stream in which reports wait for a stuck rule or bridge.
 */
export function findStreamLags(local: LocalStreams, clock: Clock): readonly PartialLag[] {
  return local.names().flatMap((stream): readonly PartialLag[] => {
    const hosted = local.findHosted(stream);
    if (hosted === undefined) return [];
    // The id of a backlog's reader (its sink) has the form `<kind> <name>`. Other streams have none.
    const [kind, name = ''] = backlogToSinkId(stream)?.split(' ') ?? [];
    if (kind === 'rule' || kind === 'bridge') {
      return [{ kind, name, ...findLogLag(hosted.leader.log, findBacklogPosition(hosted), clock) }];
    }
    // A bridge reports the lag of its queue itself.
    if (stream.startsWith('bridge.')) return [];
    // Dead letters wait for a person and not for a slow consumer, and have a notice of their own.
    const ignored = findDeadLetterRule(stream) === undefined ? undefined : ruleReplayConsumer;
    const consumers = hosted.sampleConsumerMetrics().filter(({ labels }) => labels.consumer !== ignored);
    return consumers.map(({ labels: { consumer }, values }) => ({
      kind: 'consumer',
      name: `${consumer} of ${stream}`,
      waiting: values['waiting'] ?? 0,
      findOldestMs: () => findLogLag(hosted.leader.log, hosted.findPosition(consumer) ?? 0, clock).findOldestMs(),
    }));
  });
}
