import assert from 'node:assert/strict';
import { createLocalBus } from '../../../src/cluster/bus/create-local-bus.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { createLocalHost } from '../../../src/features/rules/cluster/local-host.ts';
import { RuleRunner } from '../../../src/features/rules/rule-runner.ts';
import type { RuleRunnerOptions } from '../../../src/features/rules/runner-options.ts';
import { yamlToRules } from '../../testing/scenarios/rules/sim-rules.ts';
import type { SinkClaim, Sinks } from '../../../src/state/sinks/api.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

/** Gives an event to the rule, and returns `kept`, `waits` or the code of the error. */
type Give = (value: unknown, headers?: Record<string, string>) => Promise<string>;

/** A rule whose outputs go to a sink that is away. */
async function startRule(text: string, options: RuleRunnerOptions = {}): Promise<{ give: Give; runner: RuleRunner }> {
  const clock = new Simulator({ seed: 1 });
  const parts = { clock, logger: silentLogger };
  const done = (): Promise<void> => Promise.resolve();
  let take: SinkClaim['take'];
  const sinks: Sinks = {
    claim: (claim) => {
      ({ take } = claim);
      return { known: done, withdraw: done, release: () => undefined, handOver: () => undefined };
    },
    isDurable: true,
    awaitList: () => Promise.resolve(),
    keepOutput: () => ({ reached: 1, outcome: new Promise(() => undefined) }),
    keep: () => assert.fail(),
    hasBacklog: () => false,
    findBacklog: () => undefined,
    isNeeded: () => true,
    mayBeListed: () => true,
    remove: done,
    removeListed: done,
    setDeleted: () => undefined,
    setForgotten: () => undefined,
    serveStreams: () => undefined,
    withReports: () => undefined,
  };
  const deps = { ...parts, bus: createLocalBus({ clock }), host: createLocalHost(parts), sinks };
  const runner = new RuleRunner(deps, yamlToRules(text, clock), options);
  await runner.start();
  let count = 0;
  const give: Give = async (value, headers = {}) => {
    let outcome = 'waits';
    const taking = async (): Promise<unknown> =>
      take?.({ topic: '/in', value, headers, source: 'a', id: String((count += 1)) });
    taking().then(
      () => (outcome = 'kept'),
      (error: unknown) => (outcome = ClusterError.from(error, 'internal').code),
    );
    await clock.runAsync(50);
    return outcome;
  };
  return { give, runner };
}

describe('a rule whose outputs wait for a sink', () => {
  const passOn = "{ name: r, from: /in, where: 'value > 0', to: /out }";

  it('holds back no report that it does not select', async () => {
    const { give } = await startRule(passOn, { queueMax: 1 });
    assert.deepEqual([await give(1), await give(1), await give(0)], ['waits', 'overloaded', 'kept']);
  });

  it('reserves capacity for the outputs of rules, so that a cycle of full rules does not deadlock', async () => {
    const { give } = await startRule(passOn, { queueMax: 1 });
    const outcomes = [await give(1), await give(1, { 'rule-hops': '1' }), await give(1, { 'rule-hops': '1000' })];
    assert.deepEqual(outcomes, ['waits', 'waits', 'overloaded']);
  });

  it('with state refuses a report for which it has no capacity, and drops none @slow', async () => {
    const { give, runner } = await startRule(
      "{ name: r, from: /in, each: 'string(value.n)', alarm: { raise: 'true' }, to: /out }",
    );
    const bytes = new Uint8Array(500_000);
    let outcome = 'kept';
    for (let n = 0; n < 400 && outcome === 'kept'; n += 1) outcome = await give({ n, bytes });
    assert.deepEqual([outcome, runner.stats()[0]?.counters.failed], ['overloaded', 0]);
  });
});
