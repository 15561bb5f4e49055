import type { BusEvent } from '../../cluster/bus/api.ts';
import { OwnEvent, SharedEvent } from '../../cluster/bus/event.ts';
import { createSubscriptionFilter } from '../../cluster/bus/subscription-filter.ts';
import { BoundedMap } from '../../base/collections/bounded-map.ts';
import { ClusterError } from '../../base/errors.ts';
import type { Claim, SinkEvent, SinkRole } from '../../state/sinks/api.ts';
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

/** Name of the subscription group of a rule. */
export function groupOf(rule: string): string {
  return `rule/${rule}`;
}

/**
 * Makes the acknowledgement of a device's report wait for one rule. A sink is a stream, rule or bridge that must have
 * accepted a report before the device is acknowledged. This class registers the rule as a sink, and passes these events
 * to `RunningRule`, which receives all other events from the bus.
 *
 * While a rule is stuck, its reports are acknowledged anyway and stored in a stream, its backlog. They arrive here
 * later, with their original time.
 */
export class RuleSink {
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
  /** This node's registration as one that runs the sink. */
  #claim: Claim | undefined;

  constructor(sinks: RuleSinks, name: string, take: TakeEvent, acceptedIds: AcceptedIds = new BoundedMap(idsMax)) {
    this.#acceptedIds = acceptedIds;
    this.#sinks = sinks;
    this.#name = name;
    this.#id = `rule ${name}`;
    this.#take = take;
  }

  /** True while acknowledged events wait in the rule's backlog. `undefined` while that is unknown. */
  get hasBacklog(): boolean | undefined {
    return this.#sinks.hasBacklog(this.#id);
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
      const { headers, source } = delivered;
      const shared = new SharedEvent(delivered.topic, delivered.value, { headers, source, expiresAt: undefined });
      const event = filter.hasCaptures ? new OwnEvent(shared, delivered.value, filter.patterns) : shared;
      // Only an event from the backlog has a time.
      if (delivered.timeMs !== undefined) {
        return this.#takeFromBacklog(event, delivered.id, delivered.timeMs, role !== undefined);
      }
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

  async #takeFromBacklog(event: BusEvent, id: string, timeMs: number, hasState: boolean): Promise<void> {
    this.#backlogTimesMs.set(id, timeMs);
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
