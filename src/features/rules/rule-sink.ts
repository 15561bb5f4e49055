import type { BusEvent } from '../../cluster/bus/api.js';
import { OwnEvent, SharedEvent } from '../../cluster/bus/event.js';
import { createSubscriptionFilter } from '../../cluster/bus/subscription-filter.js';
import { BoundedMap } from '../../base/collections/bounded-map.js';
import { ClusterError } from '../../base/errors.js';
import type { Claim, KeptEvent, SinkRole } from '../../state/sinks/api.js';
import type { CompiledRule } from './rule-reader.js';
import type { RuleSinks } from './runner-options.js';
import type { SharedTable } from './quota/shared-tables.js';

/** Ids that a rule without state remembers on one node. */
const idsMax = 20_000;

/**
 * Gives an event to a rule, or to its next stage. Only an acknowledged event has an `id`, and only it makes the call throw or reject. It may be
 * acknowledged when the call has ended. `isOwn`: this node has made the id and sent it nowhere else, so the event never comes again after a success.
 */
export type TakeEvent = (event: BusEvent, id?: string, isOwn?: boolean) => void | Promise<void>;

type TakenIds = SharedTable<Promise<void> | undefined>;

/** The group of a rule's subscriptions. */
export function groupOf(rule: string): string {
  return `rule/${rule}`;
}

/** Lists a rule as a sink, and gives it the events that wait for their acknowledgement. */
export class RuleSink {
  readonly #sinks: RuleSinks;
  readonly #name: string;
  readonly #take: TakeEvent;
  /** Each with the end of its outputs. A rule with state keeps its ids with that state. */
  readonly #taken: TakenIds;
  /** The times of the events of a backlog that the rule is taking, by their ids. */
  readonly #timesMs = new Map<string, number>();
  readonly #id: string;
  #claim: Claim | undefined;

  constructor(sinks: RuleSinks, name: string, take: TakeEvent, taken: TakenIds = new BoundedMap(idsMax)) {
    this.#taken = taken;
    this.#sinks = sinks;
    this.#name = name;
    this.#id = `rule ${name}`;
    this.#take = take;
  }

  /** See `Sinks.hasBacklog`. */
  get hasBacklog(): boolean | undefined {
    return this.#sinks.hasBacklog(this.#id);
  }

  /** When an event that the rule is taking entered its backlog; `undefined` if it did not. */
  findTimeMs(id: string): number | undefined {
    return this.#timesMs.size === 0 ? undefined : this.#timesMs.get(id);
  }

  /** Resolves when no node acknowledges without this version of the rule. */
  async use({ name, from, role }: CompiledRule, roles: readonly SinkRole[]): Promise<void> {
    // A schedule takes no events. It is listed because other nodes must keep its replicas.
    if (from.length === 0 && roles.length === 0) return this.stop('ended');
    const filter = from.length === 0 ? undefined : createSubscriptionFilter(from);
    const take = (kept: KeptEvent, isOwn?: boolean): Promise<void> | undefined => {
      // Its sender has not heard of this version yet.
      if (filter?.wants(kept.topic) !== true) return undefined;
      const { headers, source } = kept;
      const shared = new SharedEvent(kept.topic, kept.value, { headers, source, expiresAt: undefined });
      const event = filter.hasCaptures ? new OwnEvent(shared, kept.value, filter.patterns) : shared;
      if (kept.timeMs !== undefined) return this.#takeAt(event, kept.id, kept.timeMs, role !== undefined);
      if (role === undefined) return this.#takeOnce(event, kept.id);
      return this.#take(event, kept.id, isOwn) ?? undefined;
    };
    // With state, the owner of the key decides, so the way over another member would only be longer.
    const isLocalFirst = role !== undefined;
    const sink = { kind: 'rule', name, patterns: from, group: groupOf(name), takesBacklog: true } as const;
    this.#claim = this.#sinks.claim({ ...sink, roles: roles.length > 0 ? roles : undefined, isLocalFirst, take });
    await this.#claim.known();
  }

  /** See `RuleRunner.stop` for the reasons. With any other one the rule still counts. */
  async stop(reason: string | undefined): Promise<void> {
    const claim = this.#claim;
    this.#claim = undefined;
    if (claim === undefined) return;
    if (reason === 'deleted') await this.#sinks.remove('rule', this.#name);
    else if (reason === 'ended') await claim.withdraw();
    else if (reason === 'removed') claim.handOver();
    else claim.release();
  }

  async #takeAt(event: BusEvent, id: string, timeMs: number, hasState: boolean): Promise<void> {
    this.#timesMs.set(id, timeMs);
    try {
      await (hasState ? this.#take(event, id) : this.#takeOnce(event, id));
    } finally {
      this.#timesMs.delete(id);
    }
  }

  #takeOnce(event: BusEvent, id: string): Promise<void> | undefined {
    if (this.#taken.has(id)) return this.#taken.get(id);
    const taken = this.#take(event, id)?.catch((error: unknown) => {
      this.#taken.delete(id);
      throw ClusterError.from(error, 'unavailable');
    });
    this.#taken.set(id, taken);
    return taken;
  }
}
