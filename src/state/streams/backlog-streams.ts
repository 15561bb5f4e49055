import { ClusterError } from '../../base/errors.ts';
import { toHeapBytes } from '../../base/heap-bytes.ts';
import { findTenant } from '../../base/tenant-names.ts';
import { allOutdated } from '../../cluster/access/system-names.ts';
import type { BacklogBatch, BacklogEvent, BacklogStreams } from '../sinks/api.ts';
import { backlogToSinkId } from '../sinks/api/backlog-names.ts';
import type { StreamDefinition, StreamGap, Streams } from './api.ts';
import { BacklogIndex } from './api/backlog-index.ts';
import type { HostedStream } from './hosted-stream.ts';
import type { LocalStreams } from './local-streams.ts';
import type { LocalStreamsParts } from './stream-context.ts';
import type { StreamHost } from './stream-host.ts';

/** The part of `NodeStreams` that backlogs use. */
export interface BacklogHost extends Pick<Streams, 'define' | 'open' | 'remove'> {
  readonly local: LocalStreams | undefined;
  readonly parts: Pick<LocalStreamsParts, 'clock' | 'logger'>;
  definitionOf(name: string): StreamDefinition | undefined;
  hostOf(name: string): StreamHost;
}

/** Name of the internal consumer whose position marks how far the sink has accepted the backlog. */
const backlogConsumer = '$backlog';

/**
 * Size at which a backlog is full and accepts no more reports. The stream's own limit is twice as large, which leaves
 * room for the outputs of rules.
 */
const backlogBytesMax = 1024 * 1024 * 1024;
/** The same for the rule of a tenant, which has no disk quota and can have many rules. */
const tenantBacklogBytesMax = 16 * 1024 * 1024;
/** Heap budget of a batch for each requested event. */
const eventBytes = 1024;

/** The index of each backlog that this node leads. It ends with the leadership, because sequences can then change. */
const indexes = new WeakMap<HostedStream, BacklogIndex>();

/**
 * Provides the streams in which the feature `sinks` stores *backlogs*. A device report is acknowledged only when each
 * rule and bridge that selects it (each *sink*) has it. While one of them is stuck, its events are appended to its
 * backlog instead. The leader of that stream later reads them in batches, and acknowledges a batch when the sink has
 * accepted it.
 */
export function createBacklogStreams(streams: BacklogHost, append: BacklogStreams['append']): BacklogStreams {
  const { local } = streams;
  return {
    append,
    has: (stream) => streams.definitionOf(stream) !== undefined,
    isLeader: (stream) => local?.findHosted(stream) !== undefined,
    listWaiting: () => (local?.names() ?? []).filter((name) => backlogToSinkId(name) && hasRecords(streams, name)),
    define: async (stream) => {
      // Do not redefine an existing stream, because an operator may have changed its size.
      if (streams.definitionOf(stream) !== undefined) return;
      const isOfTenant = findTenant(backlogToSinkId(stream)?.split(' ')[1] ?? '') !== undefined;
      const retention = { bytes: 2 * (isOfTenant ? tenantBacklogBytesMax : backlogBytesMax), untilAcknowledged: true };
      await streams.define(stream, { retention, whenFull: 'refuse' });
    },
    remove: (stream) => streams.remove(stream),
    count: async (stream) => {
      const { first = 0, next, consumers = [] } = await (await streams.open(stream)).info();
      const position = consumers.find(({ name }) => name === backlogConsumer)?.position ?? first;
      return next === undefined ? undefined : next - Math.max(first, position);
    },
    fillOf: (stream) => {
      const log = local?.findLog(stream);
      const bytesMax = streams.definitionOf(stream)?.retention?.bytes ?? Infinity;
      // Half of the stream's limit is reserved for the outputs of rules.
      return log === undefined ? 0 : log.bytesFrom(log.first) / (bytesMax / 2);
    },
    read: (stream, eventsMax) => readBatch(streams, stream, eventsMax),
  };
}

/** Returns the sequence of the first record of a backlog that its sink may not have yet. */
export function findBacklogPosition(hosted: HostedStream): number {
  return hosted.findPosition(backlogConsumer) ?? hosted.leader.log.first;
}

function hasRecords({ local }: BacklogHost, stream: string): boolean {
  const hosted = local?.findHosted(stream);
  return hosted !== undefined && findBacklogPosition(hosted) < hosted.leader.log.end;
}

async function readBatch(streams: BacklogHost, stream: string, eventsMax: number): Promise<BacklogBatch> {
  const hosted = streams.local?.findHosted(stream);
  if (hosted === undefined) throw createMovedError(stream);
  const position = findBacklogPosition(hosted);
  const events: BacklogEvent[] = [];
  const gaps: StreamGap[] = [];
  const opened = await streams.open(stream);
  const reading = opened.read({
    from: { sequence: position },
    untilNow: true,
    onGap: (gap) => {
      streams.parts.logger.warn('a backlog has lost events', { stream, ...gap });
      gaps.push(gap);
    },
  });
  let [bytes, lastSequence] = [0, position - 1];
  const index = indexes.get(hosted) ?? new BacklogIndex();
  indexes.set(hosted, index);
  // A stream that was removed and defined again has other events at these sequences.
  const isCurrent = (): boolean => streams.local?.findHosted(stream) === hosted;
  const acknowledge = async (): Promise<void> => {
    if (!isCurrent()) throw createMovedError(stream);
    if (lastSequence < position) return;
    await streams.hostOf(stream).acknowledge({ stream, consumer: backlogConsumer, settings: {} }, lastSequence);
    index.onSent({ sequence: lastSequence });
  };
  const markOutdated: BacklogBatch['markOutdated'] = async (some, isAfterStall) => {
    const [first] = some;
    if (first !== undefined && (isAfterStall || !index.has({ sequence: lastSequence }))) {
      const { signal } = new AbortController();
      do await index.read(opened, first, signal);
      while (!index.isComplete && isCurrent());
    }
    const nowMs = streams.parts.clock.wallMs();
    return some.map((event) => {
      const outdated = index.isFollowedEvent(event) ? allOutdated : index.findOutdated(event, nowMs - event.timeMs);
      return outdated === undefined ? event : { ...event, outdated };
    });
  };
  const batch = { events, isCurrent, acknowledge, markOutdated };
  for await (const { topic, value, headers, source, key, timeMs, sequence, id = `${stream}/${sequence}` } of reading) {
    events.push({ topic, value, headers, source, id, key, timeMs, sequence });
    bytes += toHeapBytes(value);
    lastSequence = sequence;
    if (events.length >= eventsMax || bytes >= eventsMax * eventBytes) return { ...batch, isLast: false };
  }
  // Also acknowledge a gap at the end, or the backlog would never become empty.
  lastSequence = Math.max(lastSequence, ...gaps.map(({ to }) => to - 1));
  return { ...batch, isLast: true };
}

function createMovedError(stream: string): ClusterError {
  return new ClusterError('unavailable', `stream ${stream} has another leader`);
}
