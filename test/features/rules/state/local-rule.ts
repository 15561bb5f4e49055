import assert from 'node:assert/strict';
import { after, type Clock, toWallMs } from '../../../../src/base/clock.ts';
import { silentLogger } from '../../../../src/base/logger.ts';
import { RuleRunner } from '../../../../src/features/rules/rule-runner.ts';
import type { RuleRunnerOptions, RuleStats } from '../../../../src/features/rules/runner-options.ts';
import type { RuleCluster, RuleHost } from '../../../../src/features/rules/state/rule-host.ts';
import { createLocalBus } from '../../../../src/cluster/bus/create-local-bus.ts';
import { createLocalHost } from '../../../../src/features/rules/cluster/local-host.ts';
import { readTable } from '../../../../src/features/rules/cluster/rule-tables.ts';
import type { BusApi } from '../../../../src/cluster/bus/api.ts';
import { yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';

/** The beginning of most rules in these tests. */
export const head = 'name: r\nfrom: /in/{device}\neach: device\n';

/** A host whose tables all have this text. */
export function withTable(text: string): Pick<RuleHost, 'openTable'> {
  const rows = readTable(text);
  return { openTable: async () => ({ rows: () => rows, close: () => undefined }) };
}

interface LocalOptions extends RuleRunnerOptions, Pick<RuleHost, 'findRemovals'> {
  readonly host?: Partial<RuleHost>;
  readonly startsAt?: string;
  readonly cluster?: RuleCluster;
  readonly table?: string;
  /** The time of a turn of the event loop. Without it turns take none. */
  readonly turnMs?: number;
}

/** A rule without a cluster, on a simulated clock. */
export class LocalRule {
  readonly simulator: Simulator;
  readonly bus: BusApi;
  readonly runner: RuleRunner;
  /** By how much the wall clock was set. */
  stepMs = 0;
  readonly warnings: string[] = [];
  readonly #got: unknown[] = [];

  private constructor(
    text: string,
    { startsAt = '2026-01-05T10:00:00Z', table = 'id', cluster, findRemovals, turnMs, ...options }: LocalOptions,
  ) {
    const simulator = new Simulator({ seed: 1, wallStartMs: Date.parse(startsAt) });
    const clock: Clock = {
      now: () => simulator.now(),
      wallMs: () => toWallMs(simulator.wallMs() + this.stepMs),
      setTimer: (at, fire) => simulator.setTimer(at, fire),
      afterTurn: (run) =>
        turnMs === undefined ? simulator.afterTurn(run) : void simulator.setTimer(after(simulator.now(), turnMs), run),
    };
    const parts = { clock, logger: { ...silentLogger, warn: (line: string) => void this.warnings.push(line) } };
    this.simulator = simulator;
    this.bus = createLocalBus({ clock });
    this.bus.subscribe(['/out/**', '/alarm/*/*'], ({ value }) => void this.#got.push(value));
    const host = {
      ...createLocalHost(parts),
      ...withTable(table),
      ...options.host,
      ...(findRemovals && { findRemovals }),
      ...(cluster && { cluster: async () => cluster }),
    };
    this.runner = new RuleRunner({ ...parts, bus: this.bus, host }, yamlToRules(text, clock), options);
  }

  static async start(text: string, options: LocalOptions = {}): Promise<LocalRule> {
    const rule = new LocalRule(text, options);
    await rule.runner.start();
    return rule;
  }

  get stats(): RuleStats {
    return this.runner.stats()[0] ?? assert.fail();
  }

  send(device: string, ...values: unknown[]): void {
    for (const value of values) this.bus.publish(`/in/${device}`, value);
  }

  replace(text: string): Promise<void> {
    return this.runner.replace(yamlToRules(text, this.simulator)[0] ?? assert.fail());
  }

  /** Lets time pass, and returns the new outputs. */
  async pass(durationMs: number): Promise<unknown[]> {
    await this.simulator.runAsync(durationMs);
    const { filtered, throttled, held, late, failed, out, in: all } = this.stats.counters;
    assert.equal(all, filtered + throttled + held + late + failed + out);
    return this.#got.splice(0);
  }

  /** The same for alarms: `a raised`. */
  async changes(durationMs: number): Promise<string[]> {
    const alarms = (await this.pass(durationMs)) as { key: string; change: string }[];
    return alarms.map(({ key, change }) => `${key} ${change}`);
  }
}
