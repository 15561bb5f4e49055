import { ClusterError } from '../../base/errors.ts';
import { findBusTenant, findTenant } from '../../base/tenant-names.ts';
import { tenantWaitingOf } from '../../cluster/access/tenant-waiting.ts';
import { acknowledgedDeliveryWeight, tenantTurnsOf } from '../../cluster/bus/tenant-turns.ts';
import { beginOutsideCalls } from '../../cluster/rpc/call-scope.ts';
import { singleAttempt } from '../../cluster/rpc/machine/retry-policy.ts';
import type { CallOptions } from '../../cluster/rpc/service-types.ts';
import { healthOf } from '../../host/node-health.ts';
import type { FeatureHost } from '../../host/feature.ts';
import type { BacklogEvent, RuleBacklog, SinkEvent, ServedStreams, DeliveryCallbacks } from './api.ts';
import { type Backlogs, failAll } from './backlogs.ts';
import type { EventIds } from './event-ids.ts';
import type { OwnSinks } from './own-sinks.ts';
import { type GroupSink, isGroupSink, type SinkEntry } from './sink-entry.ts';
import type { SinkList } from './sink-list.ts';
import { Delivery, type StuckDiagnosis, SinkQueue, type SinkScheduling } from './sink-queue.ts';
import type { SinkReceiver } from './sink-receiver.ts';
import type { UnacceptedEvents, SinksClient } from './sinks-contract.ts';

/**
 * Access to streams and backlogs. It exists only after the feature `streams` has started, which happens after the
 * feature `sinks`. Until then, events for streams and backlogs stay queued.
 */
export interface StreamAccess {
  readonly streams: ServedStreams;
  readonly backlogs: Backlogs;
}

export interface SinkSenderDeps {
  readonly host: FeatureHost;
  /** The cached list of the cluster's sinks. `newest` has the latest entry of each, by an id such as `rule hot`. */
  readonly list: SinkList;
  /** The sinks that run on this node. */
  readonly localSinks: Pick<OwnSinks, 'find'>;
  readonly receiver: Pick<SinkReceiver, 'receiveLocal'>;
  readonly eventIds: Pick<EventIds, 'create' | 'isOwn'>;
  readonly client: () => SinksClient;
  readonly findStreamAccess: () => StreamAccess | undefined;
  /** Whether the leader of a stream may delay a batch of this node, to store it together with those of other nodes. */
  readonly allowsJoin: () => boolean;
  /** Describes why a sink accepts no events. */
  readonly explain: (sink: SinkEntry) => StuckDiagnosis;
}

/**
 * Timeout of a call to another node. Several attempts fit into the deadline of a report, and each one chooses its node
 * again.
 */
const attemptTimeoutMs = 3000;
/** How long an event from the bus may wait for the backlog of its rule. It covers a failover. */
const redeliveryMs = 20_000;
const resolved = Promise.resolve();

/**
 * Routes durably published events to their *sinks*: the streams, rules and bridges that must have an event before it is
 * acknowledged. It has one `SinkQueue` for each sink, which decides _when_ an event is sent or retried. This class
 * decides _where_ it goes, and does so for each attempt, because a sink can move, get a backlog or be removed while an
 * event waits:
 *
 * - If the sink is no longer listed, the attempt succeeds.
 * - A stream gets an append.
 * - A stuck rule or bridge can have a *backlog*, a stream that stores its events, and the event is appended there. It
 *   waits while the backlog opens or closes, and a full backlog accepts only the outputs of rules. The backlog's leader
 *   later delivers it with `sendBatch`.
 * - Any other rule or bridge gets it through the `SinkReceiver` of one of its nodes, which may be this one.
 */
export class SinkSender {
  readonly #deps: SinkSenderDeps;
  readonly #queues = new Map<string, SinkQueue>();
  /** The last `overloaded` error of another node, reused for rejections with the same message. */
  #lastOverload: { readonly text: string; readonly error: ClusterError } | undefined;

  constructor(deps: SinkSenderDeps) {
    this.#deps = deps;
  }

  queueOf(sink: SinkEntry): SinkQueue {
    const id = this.#deps.list.idOf(sink);
    return this.#queues.get(id) ?? this.#openQueue(id, sink);
  }

  /**
   * Delivers a batch from a backlog, and resolves with the events that were not accepted. Each event goes to the node
   * that a direct attempt would choose, so it follows the earlier events of its key there.
   */
  async sendBatch(id: string, events: readonly BacklogEvent[]): Promise<UnacceptedEvents> {
    const { list, client } = this.#deps;
    const sink = list.newest.get(id);
    const nodes = events.map(({ topic, key }) =>
      sink && isGroupSink(sink) ? this.#chooseNode(sink, topic, key) : undefined,
    );
    const calls = Array.from(new Set(nodes), async (node): Promise<UnacceptedEvents> => {
      const positions = [...nodes.keys()].filter((at) => nodes[at] === node);
      const batch = events.filter((_, at) => nodes[at] === node);
      const { indexes, cause } = await (node === undefined
        ? failAll(batch, 'no node runs it')
        : client()
            // On the wire, a sink is called a `taker`.
            .takeBatch({ taker: id, events: batch }, toCallOptions(node))
            .catch((error: unknown) => failAll(batch, error)));
      return { indexes: indexes.flatMap((at) => positions[at] ?? []), cause };
    });
    const results = await Promise.all(calls);
    const cause = results.find(({ indexes }) => indexes.length > 0)?.cause;
    return { indexes: results.flatMap(({ indexes }) => indexes), cause };
  }

  findBacklog(id: string): RuleBacklog | undefined {
    const { host, list, eventIds, findStreamAccess } = this.#deps;
    const [sink, backlogs] = [list.newest.get(id), findStreamAccess()?.backlogs];
    if (sink === undefined || backlogs === undefined) return undefined;
    return {
      open: () => backlogs.open(id),
      overflow: (event) => backlogs.overflow(id, event),
      discard: () => backlogs.discard(id),
      redeliver: (event) =>
        new Promise((resolve, reject) => {
          const withId = { ...event, id: eventIds.create(event.topic, undefined) };
          const untilMs = host.environment.clock.now() + redeliveryMs;
          this.queueOf(sink).add(
            new Delivery(withId, undefined, untilMs, (error) => (error ? reject(error) : resolve())),
          );
        }),
    };
  }

  /** Updates the queues. Call it after each change of the list. Events for a removed sink count as delivered. */
  onListChanged(): void {
    const { list } = this.#deps;
    for (const [id, queue] of this.#queues) {
      // When a backlog opens, also resend the events whose direct attempt still hangs. They then enter the backlog
      // ahead of the later ones, which keeps the order.
      if (list.backlogs.get(id) === 'opening') queue.resend();
      if (list.newest.has(id)) continue;
      this.#queues.delete(id);
      queue.end();
    }
  }

  /** Fails all waiting events. */
  stop(error: ClusterError): void {
    for (const queue of this.#queues.values()) queue.end(error);
    this.#queues.clear();
  }

  #openQueue(id: string, sink: SinkEntry): SinkQueue {
    const { host, list, explain, findStreamAccess } = this.#deps;
    const queue = new SinkQueue({
      id,
      clock: host.environment.clock,
      health: healthOf(host),
      scheduling: this.#createScheduling(sink),
      diagnose: () => explain(list.newest.get(id) ?? sink),
      send: (delivery, isFirst, callbacks) => this.#send(id, delivery, isFirst, callbacks),
      onStuck: () => findStreamAccess()?.backlogs.openIfSupported(id),
    });
    this.#queues.set(id, queue);
    return queue;
  }

  /** A tenant's queues share its limits, and run in its time slices of the event loop (`turns`). */
  #createScheduling(sink: SinkEntry): SinkScheduling {
    const tenant = findTenant(sink.name);
    if (tenant === undefined) return { kind: 'operator' };
    const { clock } = this.#deps.host.environment;
    const turns = tenantTurnsOf(clock);
    return {
      kind: sink.kind === 'rule' ? 'tenant-rule' : 'tenant',
      waiting: tenantWaitingOf(clock, tenant).deliveries,
      holdSenders: () => turns.holdSenders(tenant),
      afterAttempts: (done) => turns.run(tenant, done),
      toTimedWork: (tick) => turns.toTimedWork(tenant, tick),
    };
  }

  /**
   * Starts one attempt to deliver an event, and reports its result through `callbacks`. Returns false if none can start
   * now, as when no node runs the sink. `isFirst` is false for a retry.
   */
  #send(id: string, delivery: Delivery, isFirst: boolean, callbacks: DeliveryCallbacks): boolean {
    const { list, findStreamAccess, allowsJoin } = this.#deps;
    const sink = list.newest.get(id);
    if (sink === undefined) return settleWith(resolved, callbacks);
    // A group sink is a rule or bridge, whose instances on several nodes form a subscription group on the bus.
    if (isGroupSink(sink) && !list.backlogs.has(id)) return this.#sendDirectly(sink, delivery, isFirst, callbacks);
    const access = findStreamAccess();
    if (access === undefined) return false;
    const hasWaitedForBatch = delivery.hasWaited && allowsJoin();
    if (isGroupSink(sink)) return settleWith(access.backlogs.send(id, delivery, hasWaitedForBatch), callbacks);
    access.streams.append(sink.name, delivery, hasWaitedForBatch, callbacks);
    return true;
  }

  #sendDirectly(sink: GroupSink, { event, key }: Delivery, isFirst: boolean, callbacks: DeliveryCallbacks): boolean {
    const { host, list, receiver, eventIds } = this.#deps;
    const node = this.#chooseNode(sink, event.topic, key);
    if (node === undefined) return false;
    const id = list.idOf(sink);
    const isLocal = node === host.name;
    // No duplicate can follow if this node generated the id and sends it for the first time, only to itself.
    const hasNoDuplicates = isFirst && isLocal && eventIds.isOwn(event.id);
    const tenant = findBusTenant(event.topic);
    if (tenant === undefined) {
      return settleWith(
        isLocal ? receiver.receiveLocal(id, event, hasNoDuplicates) : this.#callNode(node, id, event),
        callbacks,
      );
    }
    const turns = tenantTurnsOf(host.environment.clock);
    // The clients of a tenant are paused while many of its attempts are in flight. Retries do not count, or one stuck
    // sink would pause them all.
    const onSettled = isFirst ? turns.countUnacknowledged(tenant, 1) : undefined;
    // The tenant's time slice may begin much later, so create the promises inside it. A promise that waited that long
    // would be promoted to V8's old generation, and all objects of its attempt with it.
    turns.run(tenant, () => {
      turns.count(tenant, acknowledgedDeliveryWeight);
      const attempt = isLocal
        ? receiver.receiveLocal(id, event, hasNoDuplicates)
        : this.#callNodeForTenant(node, id, event);
      settleWith(onSettled === undefined ? attempt : attempt.finally(onSettled), callbacks);
    });
    return true;
  }

  /**
   * Chooses the node whose instance of a rule or bridge gets an event, by the strategy of its group on the bus. Returns
   * `undefined` if no node runs it now.
   */
  #chooseNode(sink: GroupSink, topic: string, key: string | undefined): string | undefined {
    const { host, list, localSinks: own } = this.#deps;
    const id = list.idOf(sink);
    // A node without a data directory (`isPlain`) stores less safely, so it qualifies only if no other kind is listed.
    const localSink = host.storage !== undefined || this.#allowsPlain(id) ? own.find(id) : undefined;
    // A rule with state sets `isLocalFirst`. It forwards each event to the node that has the state of its key anyway,
    // so its instance on this node can take all events.
    if (localSink?.isLocalFirst === true) return host.name;
    for (let excluded: ReadonlySet<string> | undefined; ;) {
      const node = host.clusterParts.bus.bypass.findMember(sink.group, topic, key, excluded);
      if (node === undefined) return localSink === undefined ? undefined : host.name;
      if (node === host.name && localSink !== undefined) return node;
      // The bus knows the subscribers, but a node qualifies only if it is also in the list of sinks. Otherwise ask the
      // bus again without this node.
      const entry = node === host.name ? undefined : list.findEntry(id, node);
      if (entry !== undefined && (entry.isPlain !== true || this.#allowsPlain(id))) return node;
      excluded = new Set(excluded).add(node);
    }
  }

  #allowsPlain(id: string): boolean {
    return this.#deps.list.dataNodeEntriesOf(id).length === 0;
  }

  #callNode(node: string, id: string, event: SinkEvent): Promise<unknown> {
    return this.#deps.client().take({ taker: id, event }, toCallOptions(node));
  }

  /**
   * Like `#callNode`, but with cheap rejections. The rules of a tenant that has used up its quota reject thousands of
   * attempts in a burst, and the stack traces of a failed call cost ten times as much as the call. So `readsBusy` lets
   * the other node respond with the error message as a string, and equal messages share one error here.
   */
  #callNodeForTenant(node: string, id: string, event: SinkEvent): Promise<unknown> {
    const client = this.#deps.client();
    const send = () => client.take({ taker: id, event, readsBusy: true }, toCallOptions(node));
    // The tenant's time slice may run in the context of an unrelated call, whose deadline must not apply.
    return resolved.then(() => beginOutsideCalls(send)).then(this.#throwIfOverloaded);
  }

  readonly #throwIfOverloaded = (text: string | undefined): void => {
    if (typeof text !== 'string') return;
    if (this.#lastOverload?.text !== text) this.#lastOverload = { text, error: new ClusterError('overloaded', text) };
    throw this.#lastOverload.error;
  };
}

/** Passes the result of an attempt to the callbacks. Returns false if no attempt has started. */
function settleWith(attempt: Promise<unknown> | undefined, { resolve, reject }: DeliveryCallbacks): boolean {
  attempt?.then(resolve, reject);
  return attempt !== undefined;
}

/** The call itself must not retry: the queue or the backlog of the sink does that, in order and at a limited rate. */
function toCallOptions(node: string): CallOptions {
  return { node, timeoutMs: attemptTimeoutMs, ...singleAttempt };
}
