import type { BusEvent } from '../../cluster/bus/api.ts';
import { OwnEvent, SharedEvent } from '../../cluster/bus/event.ts';
import { createSubscriptionFilter } from '../../cluster/bus/subscription-filter.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { outdatedAfterMs, outdatedHeader, receivedHeader } from '../../cluster/access/system-names.ts';
import type { Claim, RuleBacklog, SinkEvent, SinkRole } from '../../state/sinks/api.ts';
import { overflowMark, pausedMessage, ruleIdToOverflow } from '../../state/sinks/api/backlog-names.ts';
import type { RuleMonitor } from './rule-monitor.ts';
import type { ForwardedEvent } from './state/event-forwarder.ts';
import type { CompiledRule } from './rule-reader.ts';
import type { RuleSinks } from './runner-options.ts';
import type { SharedTable } from './quota/shared-tables.ts';

/** Number of event ids that a stateless rule remembers on one node, for deduplication. */
const idsMax = 20_000;

/**
 * Passes an event to a rule, or to its next stage. Only an event whose sender waits for an acknowledgement has an `id`,
 * and only for such an event can the call throw or reject. The event may be acknowledged once the call has completed.
 * `isOwn` means that this node created the id and sent it nowhere else, so the event is never redelivered after a
 * success.
 */
export type TakeEvent = (event: BusEvent, id?: string, isOwn?: boolean) => void | Promise<void>;

type AcceptedIds = SharedTable<Promise<void> | undefined>;

interface RuleSinkDeps {
  readonly sinks: RuleSinks;
  readonly clock: Clock;
  readonly monitor: Pick<RuleMonitor, 'lost'>;
}

/** Name of the subscription group of a rule. */
export function groupOf(rule: string): string {
  return `rule/${rule}`;
}

/**
 * Makes the acknowledgement of a device's report wait for one rule. A sink is a stream, rule or bridge that must have
 * accepted a report before the device is acknowledged. This class registers the rule as a sink, and passes these events
 * to `RunningRule`, which receives all other events from the bus.
 *
 * While a rule is stuck or paused, its reports are acknowledged anyway and stored in a stream, its backlog. A full rule
 * stores those whose keys do not fit in a second one, its overflow. They arrive here later, with their original time.
 */
export class RuleSink {
  readonly #deps: RuleSinkDeps;
  readonly #sinks: RuleSinks;
  readonly #name: string;
  readonly #take: TakeEvent;
  /**
   * The ids of accepted events, each with the completion of its outputs. Only stateless rules use it: a stateful rule
   * stores the ids with its state.
   */
  readonly #acceptedIds: AcceptedIds;
  /** For each backlog event in progress, by id: the time at which it entered the backlog. */
  readonly #backlogTimesMs = new Map<string, number>();
  readonly #id: string;
  readonly #overflowId: string;
  /** False for a rule without `from`, whose events come from a schedule or a total. */
  #hasTopics = false;
  /**
   * Events that entered the backlog until this time cause no commands if they are outdated. A pause and a long wait set
   * it. A failover does not, because it must not change what a rule does.
   */
  #staleUntilMs = -Infinity;
  /** Reused, because a backlog offers the same events to a paused rule several times a second. */
  #pausedError: ClusterError | undefined;
  /** This node's registration as one that runs the sink. */
  #claim: Claim | undefined;

  constructor(deps: RuleSinkDeps, name: string, take: TakeEvent, acceptedIds: AcceptedIds = new BoundedMap(idsMax)) {
    this.#acceptedIds = acceptedIds;
    this.#deps = deps;
    this.#sinks = deps.sinks;
    this.#name = name;
    this.#id = `rule ${name}`;
    this.#overflowId = ruleIdToOverflow(this.#id);
    this.#take = take;
  }

  /** True while acknowledged events wait in the rule's backlog. `undefined` while that is unknown. */
  get hasBacklog(): boolean | undefined {
    return this.#sinks.hasBacklog(this.#id);
  }

  /** Like `hasBacklog`, for the events whose keys did not fit. */
  get hasOverflow(): boolean | undefined {
    return this.#sinks.hasBacklog(this.#overflowId);
  }

  /** False if the rule has no place for events that must wait, as in a cluster without data. */
  get canStoreEvents(): boolean {
    return this.#findBacklog() !== undefined;
  }

  /** Rejects an event of a paused rule, so that its sender stores it in the backlog. */
  rejectAsPaused(): never {
    this.#findBacklog()?.open();
    throw (this.#pausedError ??= new ClusterError('overloaded', pausedMessage));
  }

  onResumed(): void {
    this.#staleUntilMs = this.#deps.clock.wallMs();
  }

  /** Gives an event from the bus an id, so that it can wait in a backlog. Returns false if the rule can have none. */
  redeliver({ topic, value, headers, source }: Omit<SinkEvent, 'id'>): boolean {
    const backlog = this.#findBacklog();
    backlog
      ?.redeliver({ topic, value, headers, source })
      .catch((error: unknown) => this.#deps.monitor.lost(1, ClusterError.from(error, 'internal').message));
    return backlog !== undefined;
  }

  /** Stores an event whose key does not fit, for the reason `why`. One that comes from the overflow stays there. */
  async overflow({ event, takenMs }: ForwardedEvent, id: string, why: string): Promise<void> {
    const backlog = id.startsWith(overflowMark) ? undefined : this.#findBacklog();
    if (backlog === undefined) throw new ClusterError('overloaded', why);
    const { topic, value, headers, source } = event;
    await backlog.overflow({ topic, value, headers: withReceivedTime(headers, takenMs), source, id });
  }

  /**
   * Returns the time at which an event in progress entered the backlog, or `undefined` if it did not come from there.
   */
  findTimeMs(id: string): number | undefined {
    return this.#backlogTimesMs.size === 0 ? undefined : this.#backlogTimesMs.get(id);
  }

  /**
   * Registers a version of the rule. Resolves when no node acknowledges a report without delivering it to this version.
   * `roles` names the replicated state of the rule. The rule's own `role` is set only if it is stateful.
   */
  async use({ name, from, role }: CompiledRule, roles: readonly SinkRole[]): Promise<void> {
    this.#hasTopics = from.length > 0;
    // A scheduled rule receives no events. It is still registered if it has roles, because other nodes must hold its
    // replicas.
    if (from.length === 0 && roles.length === 0) {
      await this.stop('ended');
      return;
    }
    const filter = from.length === 0 ? undefined : createSubscriptionFilter(from);
    const take = (delivered: SinkEvent, isOwn?: boolean): Promise<void> | undefined => {
      // The topic does not match if the sender does not know this version yet.
      if (filter?.accepts(delivered.topic) !== true) return undefined;
      const { source, timeMs } = delivered;
      const headers = timeMs === undefined ? delivered.headers : this.#toBacklogHeaders(delivered, timeMs);
      const shared = new SharedEvent(delivered.topic, delivered.value, { headers, source, expiresAt: undefined });
      const event = filter.hasCaptures ? new OwnEvent(shared, delivered.value, filter.patterns) : shared;
      // Only an event from the backlog has a time.
      if (timeMs !== undefined) return this.#takeFromBacklog(event, delivered.id, timeMs, role !== undefined);
      if (role === undefined) return this.#takeDeduplicated(event, delivered.id);
      return this.#take(event, delivered.id, isOwn) ?? undefined;
    };
    // A stateful rule forwards the event to the owner of its key anyway, so sending it to another member first would
    // only add a hop.
    const isLocalFirst = role !== undefined;
    const sink = { kind: 'rule', name, patterns: from, group: groupOf(name), takesBacklog: true } as const;
    this.#claim = this.#sinks.claim({ ...sink, roles: roles.length > 0 ? roles : undefined, isLocalFirst, take });
    await this.#claim.known();
  }

  /**
   * Stops serving the sink on this node. `reason` decides what becomes of the registration:
   * - `deleted`: no node runs the rule any more, so the sink is removed.
   * - `ended`: the program has stopped the rule, so this node withdraws.
   * - `removed`: the rule continues on other nodes, so this node hands it over.
   * - any other: the rule stays registered, so reports wait for it.
   */
  async stop(reason: string | undefined): Promise<void> {
    const claim = this.#claim;
    this.#claim = undefined;
    if (claim === undefined) return;
    if (reason === 'deleted') await this.#sinks.remove('rule', this.#name);
    else if (reason === 'ended') await claim.withdraw();
    else if (reason === 'removed') claim.handOver();
    else claim.release();
  }

  #findBacklog(): RuleBacklog | undefined {
    return this.#hasTopics ? this.#sinks.findBacklog(this.#id) : undefined;
  }

  /** Marks an event from a backlog as an edge marks those of an outage, so that the same code holds their commands. */
  #toBacklogHeaders({ headers, outdated, id }: SinkEvent, timeMs: number): SinkEvent['headers'] {
    const nowMs = this.#deps.clock.wallMs();
    if (nowMs - timeMs > outdatedAfterMs) this.#staleUntilMs = nowMs;
    if (timeMs > this.#staleUntilMs && !id.startsWith(overflowMark)) return headers;
    return withReceivedTime(outdated === undefined ? headers : { ...headers, [outdatedHeader]: outdated }, timeMs);
  }

  async #takeFromBacklog(event: BusEvent, id: string, timeMs: number, hasState: boolean): Promise<void> {
    // The timers of a rule keep running during an overflow, so its events are delayed ones, like those of an edge.
    if (!id.startsWith(overflowMark)) this.#backlogTimesMs.set(id, timeMs);
    try {
      await (hasState ? this.#take(event, id) : this.#takeDeduplicated(event, id));
    } finally {
      this.#backlogTimesMs.delete(id);
    }
  }

  #takeDeduplicated(event: BusEvent, id: string): Promise<void> | undefined {
    if (this.#acceptedIds.has(id)) return this.#acceptedIds.get(id);
    const completion = this.#take(event, id)?.catch((error: unknown) => {
      this.#acceptedIds.delete(id);
      throw ClusterError.from(error, 'unavailable');
    });
    this.#acceptedIds.set(id, completion);
    return completion;
  }
}

/** An earlier time stays, because it is that of an edge or of another backlog. */
function withReceivedTime(headers: SinkEvent['headers'], timeMs: number): SinkEvent['headers'] {
  return { [receivedHeader]: String(Math.round(timeMs)), ...headers };
}
