import type { Clock } from '../base/clock.ts';
import type { Unlisten } from '../base/listeners.ts';
import type { SharedTable } from '../cluster/table/api.ts';
import { perNode } from './host-of.ts';

/** The key of a row continues with the fingerprint, name and `sinceMs`. Streams ignore the rows that begin with `$`. */
const rowPrefix = '$rule ';

export interface RunningRuleInfo {
  readonly name: string;
  /** The wall time since which the rule has run without a pause on one of the nodes. */
  readonly sinceMs: number;
}

/**
 * The rules that run on any node of this cluster, by their *fingerprints*, which are hashes of their definitions. The
 * rules feature announces them, and an edge link compares them with those of its other side.
 */
export class RunningRules {
  readonly #table: SharedTable;
  readonly #clock: Clock;
  /** For each row of this node, the number of its rules that have it. A file and a resource can have the same rule. */
  readonly #ownRows = new Map<string, number>();
  #rules: ReadonlyMap<string, RunningRuleInfo> | undefined;

  constructor(table: SharedTable, clock: Clock) {
    [this.#table, this.#clock] = [table, clock];
    table.listen((change) => {
      if (change.kind === 'gone' || change.key.startsWith(rowPrefix)) this.#rules = undefined;
    });
  }

  /** Each rule by its fingerprint. It is the same object until a rule changes. */
  get byFingerprint(): ReadonlyMap<string, RunningRuleInfo> {
    return (this.#rules ??= this.#readRules());
  }

  /** Announces a rule of this node, until the returned function is called. */
  announce(name: string, fingerprint: string): Unlisten {
    const row = `${rowPrefix}${fingerprint} ${name} ${Math.floor(this.#clock.wallMs())}`;
    let isAnnounced = true;
    this.#count(row, 1);
    return () => {
      if (isAnnounced) this.#count(row, -1);
      isAnnounced = false;
    };
  }

  #count(row: string, change: number): void {
    const count = (this.#ownRows.get(row) ?? 0) + change;
    this.#rules = undefined;
    if (count > 0) {
      this.#table.set(row, new Uint8Array());
      this.#ownRows.set(row, count);
    } else {
      this.#table.remove(row);
      this.#ownRows.delete(row);
    }
  }

  #readRules(): ReadonlyMap<string, RunningRuleInfo> {
    const rules = new Map<string, RunningRuleInfo>();
    for (const rows of [this.#ownRows, ...this.#table.nodes().map((node) => this.#table.rowsOf(node))]) {
      for (const row of rows.keys()) {
        if (!row.startsWith(rowPrefix)) continue;
        const [, fingerprint = '', name = '', since] = row.split(' ');
        rules.set(fingerprint, { name, sinceMs: Math.min(Number(since), rules.get(fingerprint)?.sinceMs ?? Infinity) });
      }
    }
    return rules;
  }
}

export const runningRulesOf = perNode(
  'running rules',
  (host) => new RunningRules(host.clusterParts.streamTable, host.environment.clock),
);
