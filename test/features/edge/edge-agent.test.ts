import assert from 'node:assert/strict';
import { silentLogger } from '../../../src/base/logger.ts';
import { SeededRandom } from '../../../src/base/random.ts';
import { sleep } from '../../../src/base/time/waiting.ts';
import { EdgeAgent, type EdgeAgentParts } from '../../../src/features/edge/edge-agent.ts';
import { NodeHealth } from '../../../src/host/node-health.ts';
import { noMetrics } from '../../../src/io/metrics/no-metrics.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

const nothing = (): undefined => undefined;

/** The pauses of an edge in two minutes. Its hub answers once on each connection, and drops it after `lifeMsOf` its number. */
async function findPauses(lifeMsOf: (connection: number) => number): Promise<readonly number[]> {
  const clock = new Simulator({ seed: 1 });
  const pauses: number[] = [];
  let lostAtMs: number | undefined;
  async function* plan(): AsyncGenerator<readonly never[]> {
    if (lostAtMs !== undefined) pauses.push(clock.now() - lostAtMs);
    yield [];
    await sleep(clock, lifeMsOf(pauses.length));
    lostAtMs = clock.now();
  }
  const parts: unknown = {
    dial: async () => ({ hub: 'hub', plan, close: nothing }),
    streams: { offered: async () => [], undecided: () => [], listen: () => nothing, markDecided: nothing },
    storedPlan: { load: () => [], save: nothing },
    clock,
    random: new SeededRandom(1),
    metrics: noMetrics,
    logger: silentLogger,
    concerns: new NodeHealth(clock),
  };
  const agent = new EdgeAgent(parts as EdgeAgentParts);
  agent.start();
  await clock.runAsync(120_000);
  agent.stop();
  return pauses;
}

describe('an edge whose hub responds and then drops the link', () => {
  it('backs off between reconnects', async () => {
    const pauses = await findPauses(() => 10);
    assert.ok(pauses.length < 25, `${pauses.length} dials`);
    assert.ok(Math.max(...pauses) <= 15_001);
  });

  it('reconnects immediately after the first loss, and after each stable connection', async () => {
    const pauses = await findPauses((connection) => (connection < 8 ? 10 : 6000));
    assert.ok(pauses.length > 10);
    assert.ok(Math.max(...pauses.slice(0, 1), ...pauses.slice(8)) <= 101);
  });
});
