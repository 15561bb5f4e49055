/** The text output of the commands `scalebus stream` and `scalebus consumer`. */
import pc from 'picocolors';
import { timeToText } from '../../../base/date-text.ts';
import { escapeControls } from '../../../base/log-text.ts';
import { toJson } from '../../../base/plain-json.ts';
import { eventToLine } from '../../../host/commands/event-line.ts';
import type { ConsumerInfo, StreamInfo, UpstreamInfo } from '../api.ts';
import type { StreamItem } from '../stream-access.ts';

/** Formats a stream with its definition, partitions, consumers and upload to the hub. */
export function streamToLines(info: StreamInfo): readonly string[] {
  const { definition, consumers = [], upstream = [], stoppedSources = [], partitions = [] } = info;
  const details = [
    `definition ${toJson(definition)}`,
    ...partitions.map(streamToLine),
    ...consumers.map(consumerToLine),
    ...upstream.map(upstreamToLine),
    ...stoppedSources.map(({ source, reason }) => pc.red(`from ${source}: stopped: ${reason}`)),
  ];
  return [streamToLine(info), ...details.map((line) => `  ${line}`)];
}

/** Formats a stream as one line of a list. `copyNodes` are its in-sync followers, and `copy` is the first of them. */
export function streamToLine(info: StreamInfo): string {
  if (!info.available) return unavailableToLine(info);
  const { name, home: leader, copy, definition, first, next, bytes, consumers, partitions } = info;
  const { copyNodes = copy === undefined ? [] : [copy] } = info;
  if (partitions !== undefined) return partitionsToLine(name, partitions);
  const records =
    first === undefined || next === undefined || first === next ? 'no records' : `records ${first} to ${next - 1}`;
  const consumerNote = consumers === undefined || consumers.length === 0 ? '' : `, ${consumers.length} consumers`;
  const replicas = [leader, ...copyNodes].join(' and ') + describeMissing(copyNodes.length, definition.copies ?? 1);
  return `${pc.cyan(name)} at ${replicas}: ${records}, ${bytes ?? 0} bytes${consumerNote}`;
}

/** Returns the suffix that names the missing replicas. It is empty if the stream has all `copies`. */
function describeMissing(followerCount: number, copies: number): string {
  const missing = ['second', 'third'].slice(followerCount, copies - 1);
  if (missing.length === 0) return '';
  return pc.yellow(` without its ${missing.join(' and ')} ${missing.length === 1 ? 'replica' : 'replicas'}`);
}

function partitionsToLine(name: string, partitions: readonly StreamInfo[]): string {
  const leaders = [...new Set(partitions.map(({ home }) => home))].toSorted().join(', ');
  const records = partitions.reduce((sum, { first = 0, next = 0 }) => sum + next - first, 0);
  const bytes = partitions.reduce((sum, one) => sum + (one.bytes ?? 0), 0);
  return `${pc.cyan(name)} in ${partitions.length} partitions at ${leaders}: ${records} records, ${bytes} bytes`;
}

/** Tenants get no `reason`. */
function unavailableToLine({ name, home: leader, reason, bytes, partitions }: StreamInfo): string {
  const count = partitions?.filter(({ available }) => !available).length;
  const head = partitions === undefined ? '' : `in ${partitions.length} partitions: ${count} `;
  const why = reason ?? `its leader ${leader} does not serve it now`;
  return `${pc.cyan(name)} ${head}${pc.yellow(`unavailable: ${why}`)}${bytes === undefined ? '' : `; ${bytes} bytes`}`;
}

/** Returns the suffix to print after a sequence. It is empty for a stream without partitions. */
export function ofPartition(partition: number | undefined): string {
  return partition === undefined ? '' : ` of partition ${partition}`;
}

/** Formats a consumer with its position and counters. */
export function consumerToLine(consumer: ConsumerInfo): string {
  const { name, position, pending, inFlight, oldestMs, redelivered, deadLettered, members, awaitedVersion } = consumer;
  const versionNote =
    awaitedVersion === undefined ? '' : pc.red(`, waits for version ${escapeControls(awaitedVersion)}`);
  const deadLetterNote = deadLettered > 0 ? pc.red(`, ${deadLettered} given up`) : '';
  const age = pending === 0 ? '' : `, oldest ${Math.round(oldestMs / 1000)} s`;
  return `${pc.cyan(name)} at record ${position}: ${pending} pending${age}, ${inFlight} in flight, ${redelivered} repeated${deadLetterNote}, ${members} programs${versionNote}`;
}

/**
 * Formats the progress of an edge's upload to its hub, the central cluster. While the hub is unreachable, the numbers
 * are the last that this edge knows, and the line says since when.
 */
function upstreamToLine({ target, waiting, waitingBytes, oldestMs, unknownSinceMs, stopped }: UpstreamInfo): string {
  const to = target === undefined ? 'to the hub' : `to ${pc.cyan(target)} of the hub`;
  const age = waiting === 0 ? '' : `, ${waitingBytes} bytes, oldest ${Math.round(oldestMs / 1000)} s`;
  const since = unknownSinceMs === undefined ? '' : pc.yellow(`, unknown since ${timeToText(unknownSinceMs)}`);
  return `${to}: ${waiting} waiting${age}${since}${stopped === undefined ? '' : pc.red(`, stopped: ${stopped}`)}`;
}

/** Formats an event or a gap. */
export function itemToLine(item: StreamItem): string {
  if ('event' in item) {
    const { sequence, timeMs, partition } = item.event;
    return `${pc.dim(`${partition === undefined ? '' : `${partition}:`}${sequence} ${timeToText(timeMs)}`)} ${eventToLine(item.event)}`;
  }
  const { from, to, reason, sinceMs, untilMs, partition } = item.gap;
  if (sinceMs === undefined || untilMs === undefined) {
    return pc.yellow(`records ${from} to ${to - 1}${ofPartition(partition)} are missing: ${reason}`);
  }
  const [since, until] = [timeToText(sinceMs), timeToText(untilMs)];
  return pc.yellow(`nothing${ofPartition(partition)} was recorded from ${since} to ${until}`);
}
