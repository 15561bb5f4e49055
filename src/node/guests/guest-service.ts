import { map } from 'rxjs/internal/operators/map';
import { Observable } from 'rxjs/internal/Observable';
import { eventsOf } from '../../cluster/bus/define-event.ts';
import { singleAttempt } from '../../cluster/rpc/machine/retry-policy.ts';
import { type LossySource, withOverflow } from '../../cluster/rpc/sources.ts';
import type { CallContext, ServiceHandlers } from '../../cluster/rpc/service-types.ts';
import type { BusEvent, PublishOptions, RequestOptions } from '../../cluster/bus/api.ts';
import type { Member } from '../../cluster/membership/api.ts';
import type { InvokeOptions } from '../../cluster/rpc/api.ts';
import type { RunningParts } from '../assemble.ts';
import { cancelOf } from '../../cluster/rpc/cancel-of.ts';
import { explainWithSimilar, readSummary } from '../summary/node-summary.ts';
import { readFigures } from '../summary/node-figures.ts';
import { toJsonSchema } from '../../base/to-json-schema.ts';
import type { NodeSchemas } from './node-schemas.ts';
import type { NodeEnvironment } from '../../host/environment.ts';
import { ForwardedItems } from '../../cluster/rpc/forwarded-items.ts';
import {
  type AuditQuery,
  servedContract,
  type GuestCall,
  type GuestInterest,
  type GuestMessage,
  type GuestMethods,
} from './guest-contract.ts';
import type { MemberView } from '../../host/commands/guest-node.ts';
import { TaggedMembers } from '../member-tags.ts';
import { readStats } from './node-stats.ts';
import { TopicMeter } from './topic-meter.ts';
import type { AuditLog } from '../../host/audit-log.ts';
import { GuestAudit } from './guest-audit.ts';
import { logLevelHandlers } from '../telemetry/log-level-handlers.ts';

/**
 * Registers the built-in service through which guests use this node. A guest is a program, such as the command line,
 * that connects without joining the cluster, and the node publishes, subscribes and calls on its behalf; see
 * docs/decisions/0005-guests.md. Returns the meter that counts published events for `stats`, which must stop before the
 * bus.
 */
export function serveGuests(parts: RunningParts, environment: NodeEnvironment, log: AuditLog): TopicMeter {
  const meter = new TopicMeter({ bus: parts.bus, clock: environment.clock });
  const startedAt = environment.clock.now();
  const handlers = {
    ...guestHandlers(parts, meter, environment, new GuestAudit(log, parts.links)),
    schemas: () => readSchemas(parts),
    figures: () => readFigures(environment, startedAt),
    audit: ({ search, limit }: AuditQuery) => log.read(search, limit),
    ...logLevelHandlers(parts.membership.self.name, parts.rpc, environment.logger),
  };
  parts.rpc.register(servedContract, handlers, { id: 'node' });
  return meter;
}

function guestHandlers(
  parts: RunningParts,
  meter: TopicMeter,
  environment: NodeEnvironment,
  audit: GuestAudit,
): ServiceHandlers<GuestMethods> {
  const { bus, rpc, membership } = parts;
  const sources = { parts, meter, environment };
  const taggedMembers = new TaggedMembers(membership, rpc);
  return {
    host: () => selfView(parts, taggedMembers),
    members: () => taggedMembers.members().map((member) => viewOf(member, membership.self.name)),
    publish: (message: GuestMessage) => bus.publish(message.topic, message.value, publishOptions(message)),
    subscribe: (interest: GuestInterest) => guestEvents(parts, interest),
    request: async (message: GuestMessage, context) =>
      toPlain(await bus.request(message.topic, message.value, requestOptions(message, context))),
    requestMany: (message: GuestMessage, context) =>
      new ForwardedItems(bus.requestMany(message.topic, message.value, requestOptions(message, context)), {
        map: toPlain,
      }),
    invoke: (request: GuestCall, context) =>
      audit.call(request, context, () =>
        rpc.invoke(request.service, request.method, request.input, invokeOptions(request, context)),
      ),
    invokeStream: (request: GuestCall, context) =>
      audit.stream(request, context, () =>
        rpc.invokeStream(request.service, request.method, request.input, invokeOptions(request, context)),
      ),
    instances: ({ service }) => rpc.instances(service),
    explain: ({ topic, similar }) => (similar === true ? explainWithSimilar(sources, topic) : bus.explain(topic)),
    tap: ({ pattern, sample }) =>
      withOverflow(bus.tap(pattern, { sample }).pipe(map(toPlain)), 'drop-oldest', guestQueueMax),
    // A query with `rowsMax` requests a summary with only the busiest rows. Without it, the full lists are returned.
    stats: (query) =>
      query?.rowsMax === undefined
        ? readStats(parts, meter)
        : readSummary(sources, { rowsMax: query.rowsMax, metrics: query.metrics ?? [] }),
  };
}

/**
 * Maximum number of events queued for a slow guest. The oldest are dropped first, because a person at a terminal wants
 * the newest.
 */
const guestQueueMax = 4096;

function guestEvents({ builtInBus: bus }: RunningParts, { patterns, group }: GuestInterest): LossySource<BusEvent> {
  const options = group === undefined ? {} : { group: { name: group, strategy: 'random' as const } };
  const events = new Observable<BusEvent>((subscriber) => {
    const subscription = bus.subscribe(patterns, (event) => subscriber.next(toPlain(event)), options);
    return () => subscription.stop();
  });
  return withOverflow(events, 'drop-oldest', guestQueueMax);
}

/** Copies an event to a plain object. */
function toPlain({ topic, value, headers, source, captures }: BusEvent): BusEvent {
  return { topic, value, headers, source, captures };
}

/** Picks only the fields that this release knows. A guest of a later release may send more. */
function publishOptions({ key, headers, ttlMs }: GuestMessage): PublishOptions {
  return {
    ...(key === undefined ? {} : { key }),
    ...(headers === undefined ? {} : { headers }),
    ...(ttlMs === undefined ? {} : { ttlMs }),
  };
}

function requestOptions(message: GuestMessage, context: CallContext): RequestOptions {
  const { timeoutMs } = message;
  const wait = timeoutMs === undefined ? {} : { timeoutMs };
  return { ...publishOptions(message), ...wait, cancel: cancelOf(context) };
}

function invokeOptions({ node, timeoutMs, isRetried }: GuestCall, context: CallContext): InvokeOptions {
  return {
    ...(node === undefined ? {} : { node }),
    ...(timeoutMs === undefined ? {} : { timeoutMs }),
    ...(isRetried === true && singleAttempt),
    cancel: cancelOf(context),
  };
}

function selfView({ membership: { self }, address }: RunningParts, tagged: TaggedMembers): MemberView {
  const member = tagged.members().find(({ name }) => name === self.name);
  return { ...viewOf(member ?? self, self.name), address };
}

function viewOf({ name, epoch, address, status, tags }: Member, self: string): MemberView {
  return { name, epoch, address, status, self: name === self, ...(tags === undefined ? {} : { tags }) };
}

/**
 * Returns the schemas of this node's services and events. They are converted only when an API document is requested.
 */
function readSchemas({ rpc, bus }: RunningParts): NodeSchemas {
  const contracts = rpc.contracts().filter(({ name }) => !name.startsWith('scalebus.'));
  return {
    methods: contracts.flatMap(({ name: service, version, methods }) =>
      Object.entries(methods).map(([method, { options }]) => ({
        service,
        version,
        method,
        input: toJsonSchema(options.input, 'input', 'draft-2020-12'),
        output: toJsonSchema(options.output, 'output', 'draft-2020-12'),
        errors: (options.errors ?? []).map(({ code, status, description, schema }) => ({
          code,
          status,
          description,
          data: toJsonSchema(schema, 'output', 'draft-2020-12'),
        })),
      })),
    ),
    events: Array.from(eventsOf(bus).values(), ({ topic, description, schema }) => ({
      topic,
      description,
      payload: toJsonSchema(schema, 'input', 'draft-07'),
    })),
  };
}
