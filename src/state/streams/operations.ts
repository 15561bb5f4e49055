/**
 * Declares the commands `scalebus stream` and `scalebus consumer`, and their HTTP routes. In each operation, `wire` is
 * the RPC method that does the work, `right` the required permission, and `tenants` the translation for a tenant's
 * login. `handleHttp` replaces the default handling of an HTTP request, and `relay` restricts the calls of a command
 * with a login. `commands` names CLI commands with the same purpose, and `differs` documents how the route differs from
 * them.
 */

import { ClusterError, readField } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { toJson } from '../../base/plain-json.ts';
import { normalizeTopic } from '../../base/topic.ts';
import { follow } from '../../host/operations/call-nodes.ts';
import {
  boolean,
  converted,
  data,
  duration,
  either,
  fields,
  having,
  list,
  map,
  size,
  text,
} from '../../config/kinds.ts';
import { defineCommand, defineGroup } from '../../host/commands/command.ts';
import {
  positiveInteger,
  anyText,
  findStartTime,
  flag,
  optional,
  pairs,
  required,
  unchecked,
  uncheckedFields,
  nonNegativeInteger,
} from '../../host/operations/inputs.ts';
import type { OperationRequest, PermissionHolder } from '../../host/operations/operation-request.ts';
import { checkSameInput } from '../../host/operations/request-key.ts';
import { isFileStream, createFileStreamRefusal, withoutSystemHeaders } from '../../cluster/access/system-names.ts';
import { defineOperation } from '../../host/operations/operation.ts';
import { countRows, limit, takeHeavyRows } from '../../host/operations/paging.ts';
import { wiresOf } from '../../host/operations/wire.ts';
import type { AppendReceipt, StreamDefinition, StreamSource } from './api.ts';
import { consumerToLine, itemToLine, ofPartition, streamToLine, streamToLines } from './commands/stream-lines.ts';
import { sequenceError } from './partitions/partition-sums.ts';
import { type AppendRequest, type ConsumerReset, listIn, streamAccessContract } from './stream-access.ts';
import { unchanged } from '../../host/operations/tenant-call.ts';
import { appendOfTenant, infoOfTenant, listOfTenant, readOfTenant, toClusterStreamName } from './tenant-calls.ts';
import { headersMax } from '../../base/limits.ts';
import { withTrace } from '../../host/operations/trace-headers.ts';

type Start = ConsumerReset['from'];

const wires = wiresOf(streamAccessContract);
const view = { right: ['view', 'streams'] } as const;
const manage = { right: ['manage', 'streams'] } as const;
const stream = required('the stream');
const startHelp = 'start, new, a sequence, a date, or a duration before now such as 2h';
const expected = 'start, new, a sequence or a date, or a duration such as 2h';
const start = converted(text({ expected }), parseStart);
const topic = flag('--topic <TOPIC>', 'topic of the event');
const id = flag('--id <ID>', 'a second event with this id is not stored');
const definitionFlags = fields({
  topics: flag('--topic <PATTERN>', 'record events on this pattern; can be repeated', list(anyText)),
  sources: flag(
    '--source <[EDGE:]STREAM>',
    'collect a stream of this cluster, of an edge, of * or of hub; can be repeated',
    list(converted(anyText, textToSource)),
  ),
  ageMs: flag('--max-age <TIME>', 'delete events older than this, such as 30d', duration({ bare: 's' })),
  bytes: flag('--max-bytes <SIZE>', 'delete the oldest events beyond this size, such as 1GB', size()),
  events: flag('--max-events <N>', 'delete the oldest events beyond this number', positiveInteger),
  eventsPerTopic: flag('--max-per-topic <N>', 'keep only the newest events of each topic', positiveInteger),
  untilAcknowledged: flag('--until-acknowledged', 'delete what every consumer has acknowledged', boolean()),
  whenFull: flag('--when-full <POLICY>', 'drop-oldest or refuse', unchecked<'drop-oldest' | 'refuse'>(anyText)),
  sync: flag(
    '--sync <WHEN>',
    'always, interval or never: what a receipt survives',
    unchecked<'always' | 'interval' | 'never'>(anyText),
  ),
  copies: flag(
    '--copies <N>',
    '2 or 3 nodes have each record, and one takes over',
    unchecked<1 | 2 | 3>(positiveInteger),
  ),
  strict: flag('--strict', 'two replicas or more, and never two leaders; the default with replicas', boolean()),
  partitions: flag('--partitions <N>', 'split the stream by key; the number cannot change', positiveInteger),
  keyLevels: flag('--key-levels <N>', 'the first levels of a topic that choose its partition', positiveInteger),
});

/** The CLI and HTTP operations on streams and their consumers. */
export const operations = [
  defineGroup('stream', 'use streams: events that a node with --data keeps'),
  defineOperation({
    ...view,
    summary: 'list the streams and where they live',
    wire: wires.list,
    tenants: listOfTenant,
    http: 'GET /api/streams',
    cli: { usage: 'stream ls', lines: streamToLine, empty: 'no stream is defined; see scalebus stream define --help' },
  }),
  defineOperation({
    ...view,
    summary: 'show a stream and its consumers',
    input: fields({ stream }),
    wire: wires.info,
    tenants: infoOfTenant,
    http: 'GET /api/streams/{stream}',
    cli: { usage: 'stream info <stream>', lines: streamToLines },
    commands: ['consumer ls', 'consumer info'],
  }),
  defineOperation({
    summary: 'get recorded events and gaps',
    input: fields({
      stream,
      from: optional(
        `${startHelp}; the oldest by default`,
        either([converted(nonNegativeInteger, (sequence) => ({ sequence })), start]),
      ),
      partition: optional('only this partition, from 0', nonNegativeInteger),
      last: optional('the newest records', boolean()),
      limit,
    }),
    wire: wires.read,
    tenants: readOfTenant,
    relay: ({ stream: name, from, partition, topics, untilNow }, { items }) =>
      items({ stream: name, ...withoutUndefined({ from, partition, topics, untilNow }) }),
    http: 'GET /api/streams/{stream}/events',
    right: (input, caller) => caller.require('follow', input.stream),
    handleHttp: async (input, { node, invoke, options, holdItems }) => {
      let from: Start = input.from ?? 'start';
      const { partition } = input;
      if (input.last === true) {
        const info = await invoke(wires.info, { stream: input.stream });
        if (info.partitions !== undefined && partition === undefined) throw sequenceError(input.stream, 'last');
        const { first = 1, next = 1 } = info.partitions?.[partition ?? 0] ?? info;
        from = { sequence: Math.max(first, next - countRows(input.limit)) };
      }
      const query = { stream: input.stream, from, untilNow: true, ...withoutUndefined({ partition }) };
      // Records can be large, so the response counts against the console's memory budget (`holdItems`).
      const callOptions = { timeoutMs: 10_000, ...options(), holdItems: () => holdItems('all') };
      return takeHeavyRows(follow(node.rpc, wires.read, query, callOptions), input.limit);
    },
    commands: ['stream read'],
    differs: 'needs the `follow` permission for the stream; ask again with `from` for newer records',
  }),
  defineCommand({
    usage: 'stream read <stream>',
    summary: 'print the events of a stream, and then follow new ones',
    flags: fields({
      from: flag('--from <START>', startHelp, having(start, { defaultValue: 'start' })),
      topics: flag('--topic <PATTERN>', 'only events on this pattern; can be repeated', list(anyText)),
      partition: flag('--partition <N>', 'only this partition, from 0', nonNegativeInteger),
      countMax: flag('--count <N>', 'stop after N events', positiveInteger),
      untilNow: flag('--until-now', 'stop after the last stored event', boolean()),
    }),
    run: async (runtime, { countMax, ...query }) => {
      let count = 0;
      for await (const item of runtime.follow(wires.read, query)) {
        runtime.print(item, itemToLine(item));
        count += 'event' in item ? 1 : 0;
        if (count === countMax || runtime.terminal.signal.aborted) return;
      }
    },
  }),
  defineOperation({
    ...manage,
    summary: 'create a stream; defining it again with the same options changes nothing',
    input: fields({
      stream,
      definition: required(
        'topics, retention and the other fields of a stream',
        uncheckedFields<StreamDefinition>('retention', 'sources'),
      ),
    }),
    wire: wires.define,
    handleHttp: (input, { invoke }) => invoke(wires.define, rejectFileStreams(input)),
    relay: (input, { call }) => call(rejectFileStreams(input)),
    http: 'POST /api/streams/{stream}/define',
    cli: {
      usage: 'stream define <name>',
      flags: definitionFlags,
      send: ({ name, ageMs, bytes, events, eventsPerTopic, untilAcknowledged, ...otherFields }) => {
        const retention = withoutUndefined({ ageMs, bytes, events, eventsPerTopic, untilAcknowledged });
        return {
          stream: name,
          definition: Object.keys(retention).length === 0 ? otherFields : { ...otherFields, retention },
        };
      },
      lines: streamToLine,
    },
  }),
  defineOperation({
    ...manage,
    summary: 'store a value (JSON or a string)',
    input: fields({
      stream,
      value: required('any value', data()),
      topic,
      id,
      key: optional('events with the same key go to one partition, and are handled in order'),
      headers: optional('strings that are stored with the event', map(anyText, { max: headersMax })),
      expect: optional('fails with conflict if the topic has a record after this sequence', nonNegativeInteger),
    }),
    namedRight: ['append', 'stream'],
    wire: wires.append,
    tenants: appendOfTenant,
    http: 'POST /api/streams/{stream}/append',
    audit: ['topic'],
    recorded: { isFrequent: true },
    takesKey: true,
    handleHttp: (input, request) => appendOnce(checkAppend(withTrace(input, request.trace), request.caller), request),
    relay: (input, { call, caller }) => call(checkAppend(input, caller)),
    cli: {
      usage: 'stream append <stream> [value]',
      flags: fields({
        topic,
        id,
        headers: flag('--header <NAME=VALUE>', 'header of the event; can be repeated', pairs('header')),
      }),
      send: (input, { toValue }) => ({ ...input, value: toValue(input.value) }),
      show: ({ print }, { sequence, repeated, partition }) => {
        const line = `stored ${repeated ? 'before ' : ''}as record ${sequence}${ofPartition(partition)}`;
        print({ sequence, repeated, ...withoutUndefined({ partition }) }, line);
      },
    },
    differs: '`topic` needs the `publish` permission',
  }),
  defineOperation({
    ...manage,
    summary: 'delete a stream with its records and consumers',
    input: fields({ stream, yes: flag('--yes', 'also if a running history or bridge needs it', boolean()) }),
    wire: wires.remove,
    handleHttp: async (input, { invoke }) => {
      await invoke(wires.remove, rejectFileStreams(input));
    },
    relay: (input, { call }) => call(rejectFileStreams(input)),
    tenants: { input: toClusterStreamName, output: unchanged },
    http: 'POST /api/streams/{stream}/remove',
    cli: {
      usage: 'stream remove <stream>',
      show: ({ terminal }, resourceState, input) => {
        terminal.note(`stream ${input.stream} and its records are deleted`);
        // The result is set if a `stream` resource declares the stream, and therefore recreates it.
        if (!resourceState) return;
        const state = resourceState.isBack
          ? 'has made it again, empty'
          : 'makes it again, but has not yet (see scalebus status)';
        terminal.note(
          `the resource stream/${input.stream} ${state}: to end the stream for good, delete the resource first`,
        );
      },
    },
  }),
  defineGroup('consumer', 'use the consumers of streams'),
  defineCommand({
    usage: 'consumer ls <stream>',
    summary: 'list the consumers of a stream',
    run: async ({ call: query, print }, input) => {
      for (const one of (await query(wires.info, input)).consumers ?? []) print(one, consumerToLine(one));
    },
  }),
  defineCommand({
    usage: 'consumer info <stream> <consumer>',
    summary: 'show a consumer',
    run: async ({ call: query, print }, { consumer, ...input }) => {
      const found = (await query(wires.info, input)).consumers?.find(({ name }) => name === consumer);
      if (found === undefined) {
        throw new ClusterError('not-found', `stream ${input.stream} has no consumer ${consumer}`);
      }
      print(found, consumerToLine(found));
    },
  }),
  defineOperation({
    ...manage,
    summary: 'set the position of a consumer',
    input: fields({
      stream,
      consumer: required('the consumer'),
      from: required(
        `${startHelp}; also { sequence } or { time }`,
        converted(unchecked<Start>(), (given) => (typeof given === 'string' ? (tryParseStart(given) ?? given) : given)),
      ),
    }),
    wire: wires.reset,
    handleHttp: (input, { invoke }) => invoke(wires.reset, rejectFileStreams(input)),
    relay: (input, { call }) => call(rejectFileStreams(input)),
    tenants: { input: toClusterStreamName, output: unchanged },
    http: 'POST /api/streams/{stream}/reset',
    audit: ['consumer'],
    cli: {
      usage: 'consumer reset <stream> <consumer>',
      flags: fields({ from: flag('--from <START>', startHelp, having(start, { required: true })) }),
      send: (input) => input,
      show: ({ terminal }, _done, { consumer, from }) =>
        terminal.note(`consumer ${consumer} continues from ${toJson(from)}`),
    },
  }),
];

/** Rejects the streams that store files, because the permission for streams does not cover files. */
function rejectFileStreams<Input>(input: Input): Input {
  const named = [input, ...listIn(readField(input, 'definition'), 'sources')];
  if (named.some((one) => isFileStream(readField(one, 'stream')))) throw createFileStreamRefusal();
  return input;
}

/** Appends with the request's idempotency key as the id, unless the record has its own. */
async function appendOnce(
  input: AppendRequest,
  { invoke, key, node, options }: OperationRequest,
): Promise<AppendReceipt> {
  if (key === undefined || input.id !== undefined) return invoke(wires.append, input);
  const receipt = await invoke(wires.append, { ...input, id: key.id });
  const { sequence, partition, repeated } = receipt;
  if (!repeated) return receipt;
  const query = { stream: input.stream, from: { sequence }, untilNow: true, ...withoutUndefined({ partition }) };
  for await (const item of follow(node.rpc, wires.read, query, { timeoutMs: 10_000, ...options() })) {
    // The retention may have removed the first record.
    if ('event' in item && item.event.sequence === sequence) checkSameInput(item.event.value, input.value);
    break;
  }
  return receipt;
}

/** Checks that the caller may publish on the topic, and drops the headers that only the system may set. */
function checkAppend({ headers, ...input }: AppendRequest, caller: PermissionHolder): AppendRequest {
  if (input.topic !== undefined && input.topic !== '') caller.require('publish', normalizeTopic(input.topic));
  return { ...rejectFileStreams(input), ...(headers && { headers: withoutSystemHeaders(headers, 'client') }) };
}

function tryParseStart(input: string): Start | undefined {
  if (input === 'start' || input === 'new') return input;
  if (/^\d+$/.test(input)) return { sequence: Number(input) };
  const time = findStartTime(input);
  return time === undefined ? undefined : { time };
}

function parseStart(input: string): Start {
  const found = tryParseStart(input);
  if (found === undefined) throw new Error(`give ${startHelp}`);
  return found;
}

function textToSource(input: string): StreamSource {
  const colon = input.indexOf(':');
  return colon === -1 ? { stream: input } : { edge: input.slice(0, colon), stream: input.slice(colon + 1) };
}
