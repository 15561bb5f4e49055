import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { after } from '../../../../src/base/clock.ts';
import { rulesScenario } from '../../../testing/scenarios/rules/rules-scenario.ts';
import { SimRules, yamlToRules } from '../../../testing/scenarios/rules/sim-rules.ts';

const text = 'name: r\nfrom: /in/{device}\neach: device\nwhere: previous == null || value != previous\nto: /out';

/** `a` is the oldest node, so it takes the events. */
async function start(others: readonly string[], rule = text) {
  const rules = new SimRules(1, ['a', ...others], { rules: (clock) => yamlToRules(rule, clock) });
  const { cluster } = rules;
  await rules.start('a');
  await cluster.pass(100);
  await rules.start(...others);
  await cluster.pass(7000);
  await rules.awaitStable();
  const device = Array.from({ length: 50 }, (_, index) => `d${index}`).find((key) => rules.ownerOf(key) === 'b');
  assert.ok(device !== undefined);
  const { bus } = cluster.node('a');
  let outputs = 0;
  bus.subscribe('/out', () => void (outputs += 1));
  const measureMs = async (): Promise<number> => {
    const [before, sinceMs] = [outputs, cluster.simulator.now()];
    bus.publish(`/in/${device}`, outputs);
    await cluster.until(() => outputs > before);
    return cluster.simulator.now() - sinceMs;
  };
  return { cluster, device, measureMs, owner: () => rules.ownerOf(device) };
}

describe('the owner of a rule that is killed', () => {
  it('is replaced within 2 s by the only other node', async () => {
    const { cluster, measureMs } = await start(['b']);
    cluster.kill('b', 'reset');
    const waitedMs = await measureMs();
    assert.ok(waitedMs < 2000, `${waitedMs} ms`);
  });

  it('is replaced by one that processes the large queued events before it fires a timer', async () => {
    const rule = 'name: r\nfrom: /in/{device}\neach: device\nalarm: { silent: 400ms }';
    const { cluster, device } = await start(['b'], rule);
    const { bus, parts } = cluster.node('a');
    const { clock } = parts;
    const alarms: unknown[] = [];
    bus.subscribe('/alarm/*/*', ({ topic }) => void alarms.push(topic));
    mock.method(clock, 'afterTurn', (run: () => void) => void clock.setTimer(after(clock.now(), 10), run));
    for (let step = 0; step < 250; step += 1) {
      if (step === 50) cluster.kill('b', 'reset');
      bus.publish(`/in/${device}`, 'x'.repeat(35_000));
      await cluster.pass(20);
    }
    assert.equal(alarms.length, 0);
  });
});

describe('the owner of a rule after a stall', () => {
  it('processes the queued events before it fires a timer', async () => {
    for (const seed of [835, 2045]) assert.deepEqual((await rulesScenario.run(seed)).faults, []);
  });

  it('does not clear an alarm again that the next owner has cleared', async () => {
    assert.deepEqual((await rulesScenario.run(31_001_205)).faults, []);
  });

  it('keeps its unwritten events if its lease is over', async () => {
    assert.deepEqual((await rulesScenario.run(31_012_345)).faults, []);
  });

  it('gets its keys back only when it can serve them @slow', async () => {
    const { cluster, measureMs, owner } = await start(['b', 'c']);
    cluster.network.machine('b').loop.pause(6500);
    await measureMs();
    assert.notEqual(owner(), 'b');
    for (let step = 0; step < 50; step += 1) {
      await cluster.pass(100);
      const waitedMs = await measureMs();
      assert.ok(waitedMs < 300, `${waitedMs} ms`);
    }
    assert.equal(owner(), 'b');
  });
});

describe('the owner of a rule that steps down after a partition', () => {
  it('includes its unwritten events in the merge', async () => {
    assert.deepEqual((await rulesScenario.run(32_118)).faults, []);
  });
});
