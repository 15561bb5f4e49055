import pc from 'picocolors';
import { ClusterError } from '../core/errors.js';
import type { ConsumerInfo, StreamInfo, StreamSource, UpstreamInfo } from '../state/streams/api.js';
import { textToTime, timeToText } from '../core/date-text.js';
import {
  type AppendRequest,
  type ConsumerReset,
  streamAccessContract,
  type StreamItem,
  type StreamQuery,
} from '../state/streams/stream-access.js';
import type { GuestWork } from './guest-commands.js';
import { toJson } from '../core/plain-json.js';
import { eventToLine } from './terminal.js';
import { createGuestClient } from './guest-client.js';

const { ask, follow } = createGuestClient(streamAccessContract, ({ host }) => host.name);

/** Flags of `stream define`. */
export interface DefineFlags {
  readonly topic?: readonly string[];
  readonly maxAge?: string;
  readonly maxBytes?: string;
  readonly maxEvents?: string;
  readonly untilAcknowledged?: boolean;
  readonly whenFull?: string;
  readonly sync?: string;
  readonly source?: readonly string[];
  readonly maxPerTopic?: string;
  readonly copies?: string;
  readonly strict?: boolean;
}

/** `scalebus stream ls`. */
export async function listStreams(work: GuestWork): Promise<void> {
  const streams = await ask(work, 'list', undefined);
  if (streams.length === 0 && !work.json) work.terminal.note('no stream is defined; see scalebus stream define --help');
  for (const one of streams) work.terminal.line(work.json ? toJson(one) : streamToLine(one));
}

/** `scalebus stream info NAME`. */
export async function showStream(work: GuestWork, stream: string): Promise<void> {
  const info = await ask(work, 'info', { stream });
  if (work.json) {
    work.terminal.line(toJson(info));
    return;
  }
  work.terminal.line(streamToLine(info));
  work.terminal.line(`  definition ${toJson(info.definition)}`);
  for (const consumer of info.consumers ?? []) work.terminal.line(`  ${consumerToLine(consumer)}`);
  for (const upstream of info.upstream ?? []) work.terminal.line(`  ${upstreamToLine(upstream)}`);
}

/** `scalebus stream define NAME`. */
export async function defineStream(work: GuestWork, stream: string, flags: DefineFlags): Promise<void> {
  const info = await ask(work, 'define', { stream, definition: toDefinition(flags) });
  work.terminal.line(work.json ? toJson(info) : streamToLine(info));
}

/** `scalebus stream remove NAME`. */
export async function removeStream(work: GuestWork, stream: string): Promise<void> {
  await ask(work, 'remove', { stream });
  work.terminal.note(`stream ${stream} and its records are deleted`);
}

/** `scalebus stream append NAME VALUE`. */
export async function appendToStream(work: GuestWork, request: AppendRequest): Promise<void> {
  const { sequence, repeated } = await ask(work, 'append', request);
  const text = repeated ? `stored before as record ${sequence}` : `stored as record ${sequence}`;
  work.terminal.line(work.json ? toJson({ sequence, repeated }) : text);
}

/** `scalebus stream read NAME`. */
export async function readStream(work: GuestWork, query: StreamQuery, countMax: number): Promise<void> {
  const { terminal } = work;
  let count = 0;
  for await (const item of follow(work, 'read', query)) {
    terminal.line(work.json ? toJson(item) : itemToLine(item));
    count += 'event' in item ? 1 : 0;
    if (count >= countMax || terminal.signal.aborted) return;
  }
}

/** `scalebus consumer ls STREAM` and, with a name, `scalebus consumer info STREAM CONSUMER`. */
export async function showConsumers(work: GuestWork, stream: string, name?: string): Promise<void> {
  const { consumers = [] } = await ask(work, 'info', { stream });
  const chosen = name === undefined ? consumers : consumers.filter((one) => one.name === name);
  if (name !== undefined && chosen.length === 0) {
    throw new ClusterError('not-found', `stream ${stream} has no consumer ${name}`);
  }
  for (const one of chosen) work.terminal.line(work.json ? toJson(one) : consumerToLine(one));
}

/** `scalebus consumer reset STREAM CONSUMER`. */
export async function resetConsumer(work: GuestWork, reset: ConsumerReset): Promise<void> {
  await ask(work, 'reset', reset);
  work.terminal.note(`consumer ${reset.consumer} goes on from ${toJson(reset.from)}`);
}

/** Reads `--from`: `start`, `new`, a sequence, or a date. */
export function toStart(text: string): NonNullable<StreamQuery['from']> {
  if (text === 'start' || text === 'new') return text;
  if (/^\d+$/.test(text)) return { sequence: Number(text) };
  const time = textToTime(text);
  if (time !== undefined) return { time };
  throw new ClusterError(
    'invalid-options',
    `--from is ${JSON.stringify(text)}; expected start, new, a sequence or a date`,
  );
}

/** The node checks what the words mean. */
function toDefinition(flags: DefineFlags): Readonly<Record<string, unknown>> {
  const retention = {
    ...numberOf('ageMs', flags.maxAge, secondsToMs),
    ...numberOf('bytes', flags.maxBytes),
    ...numberOf('events', flags.maxEvents),
    ...numberOf('eventsPerTopic', flags.maxPerTopic),
    ...(flags.untilAcknowledged === true ? { untilAcknowledged: true } : {}),
  };
  return {
    ...(flags.topic === undefined ? {} : { topics: flags.topic }),
    ...(Object.keys(retention).length === 0 ? {} : { retention }),
    ...(flags.whenFull === undefined ? {} : { whenFull: flags.whenFull }),
    ...(flags.sync === undefined ? {} : { sync: flags.sync }),
    ...(flags.source === undefined ? {} : { sources: flags.source.map(textToSource) }),
    ...numberOf('copies', flags.copies),
    ...(flags.strict === true ? { strict: true } : {}),
  };
}

function textToSource(text: string): StreamSource {
  const colon = text.indexOf(':');
  return colon === -1 ? { stream: text } : { edge: text.slice(0, colon), stream: text.slice(colon + 1) };
}

function secondsToMs(seconds: number): number {
  return Math.round(seconds * 1000);
}

function numberOf(
  name: string,
  text: string | undefined,
  convert: (value: number) => number = Number,
): Readonly<Record<string, number>> {
  if (text === undefined) return {};
  const value = convert(Number(text));
  if (value > 0) return { [name]: value };
  throw new ClusterError('invalid-options', `${JSON.stringify(text)}: expected a number above 0`);
}

function streamToLine({ name, home, copy, definition, available, first, next, bytes, consumers }: StreamInfo): string {
  if (!available) return `${pc.cyan(name)} ${pc.yellow(`unavailable: its home ${home} is away`)}`;
  const records =
    first === undefined || next === undefined || first === next ? 'no records' : `records ${first} to ${next - 1}`;
  const users = consumers === undefined || consumers.length === 0 ? '' : `, ${consumers.length} consumers`;
  const second = copy === undefined ? pc.yellow(' without its copy') : ` and ${copy}`;
  return `${pc.cyan(name)} at ${home}${definition.copies === 2 ? second : ''}: ${records}, ${bytes ?? 0} bytes${users}`;
}

function consumerToLine(consumer: ConsumerInfo): string {
  const { name, position, pending, inFlight, oldestMs, redelivered, deadLettered, members } = consumer;
  const trouble = deadLettered > 0 ? pc.red(`, ${deadLettered} given up`) : '';
  const age = pending === 0 ? '' : `, oldest ${Math.round(oldestMs / 1000)} s`;
  return `${pc.cyan(name)} at record ${position}: ${pending} pending${age}, ${inFlight} in flight, ${redelivered} repeated${trouble}, ${members} programs`;
}

/** How far the hub is. While it is away, the numbers are what this edge knows, and the line says since when. */
function upstreamToLine({ target, waiting, waitingBytes, oldestMs, unknownSinceMs }: UpstreamInfo): string {
  const to = target === undefined ? 'to the hub' : `to ${pc.cyan(target)} of the hub`;
  const age = waiting === 0 ? '' : `, ${waitingBytes} bytes, oldest ${Math.round(oldestMs / 1000)} s`;
  const since = unknownSinceMs === undefined ? '' : pc.yellow(`, unknown since ${timeToText(unknownSinceMs)}`);
  return `${to}: ${waiting} waiting${age}${since}`;
}

function itemToLine(item: StreamItem): string {
  if ('event' in item) {
    const { sequence, timeMs } = item.event;
    return `${pc.dim(`${sequence} ${timeToText(timeMs)}`)} ${eventToLine(item.event)}`;
  }
  const { from, to, reason, sinceMs, untilMs } = item.gap;
  if (sinceMs === undefined || untilMs === undefined) {
    return pc.yellow(`records ${from} to ${to - 1} are missing: ${reason}`);
  }
  const [since, until] = [timeToText(sinceMs), timeToText(untilMs)];
  return pc.yellow(`nothing was recorded from ${since} to ${until}`);
}
