import type { RuleMessage } from '../api.ts';
import type { JoinPlan } from '../fields/read-joins.ts';
import type { LatestValues } from './latest-values.ts';
import type { RuleHost, RuleTable } from './rule-host.ts';

/**
 * The data that a rule looks up for each event, as listed in its `with` field: rows of CSV tables, entries of shared
 * maps, and the latest values of other topics. Each such *join* computes a lookup key from the event, and provides the
 * result to the rule's expressions as a variable.
 */
export class RuleJoins {
  readonly latest: LatestValues | undefined;
  readonly #sources: { readonly plan: JoinPlan; readonly get: (key: string) => unknown }[] = [];
  readonly #opened: { close(): void }[] = [];
  /** The table whose row keys are the `watchedKeys`. */
  #watched: RuleTable | undefined;

  constructor(latest: LatestValues | undefined) {
    this.latest = latest;
  }

  /** Opens the source of one join. `onRows` is called when `watchedKeys` may have changed. */
  async open(plan: JoinPlan, host: RuleHost, ruleFile: string, onRows: () => void): Promise<void> {
    if (plan.kind === 'latest') this.#sources.push({ plan, get: (topic) => this.latest?.get(topic) });
    else if (plan.kind === 'map') {
      const map = await host.openMap(plan.source);
      this.#opened.push(map);
      this.#sources.push({ plan, get: (key) => map.get(key) });
    } else {
      const table = await host.openTable(
        plan.source,
        ruleFile,
        plan.isWatched ? onRows : () => undefined,
        plan.keyText,
      );
      if (plan.isWatched) this.#watched ??= table;
      this.#opened.push(table);
      this.#sources.push({ plan, get: (key) => table.rows().get(key) });
    }
  }

  /** Adds the joined values to the variables of a message. */
  join(message: RuleMessage, variables: Record<string, unknown>): void {
    for (const { plan, get } of this.#sources) variables[plan.name] = get(plan.keyOf(message)) ?? null;
  }

  /** Returns the keys that are monitored for silence even if they have never sent an event. */
  watchedKeys(): Iterable<string> {
    return this.#watched?.rows().keys() ?? [];
  }

  close(): void {
    for (const one of this.#opened.splice(0)) one.close();
  }
}
