import assert from 'node:assert/strict';
import type { ServiceClient } from '../../../../src/index.ts';
import { defineRuleStep } from '../../../../src/features/rules/define-rule-step.ts';
import type { RuleActivity } from '../../../../src/features/rules/rule-view.ts';
import { actionServicesOf } from '../../../../src/features/rules/cluster/action-services.ts';
import { ruleContract } from '../../../../src/features/rules/operations.ts';
import { SimCluster } from '../../../../src/testing/sim-cluster.ts';
import { runRuleText } from '../cluster-rules.ts';

const hot =
  '# Too hot\nname: hot\nfrom: /in/{id}\nplacement: spread\nwhere: value.t > 30\nsteps:\n  - parallel: [{ to: /out }]\n';
const idle = "name: idle\nfrom: /none\nhttp: { url: 'https://chat.test/secret', headers: { a: secret } }\n";

describe('the rule service', () => {
  let cluster: SimCluster;
  let rules: ServiceClient<typeof ruleContract.methods>;
  const publish = async (count: number, value: unknown): Promise<void> => {
    await cluster.pass(1100);
    for (let id = 0; id < count; id += 1) cluster.node('c').bus.publish(`/in/${id}`, value);
    await cluster.pass(500);
  };

  beforeEach(async () => {
    cluster = new SimCluster(1, ['a', 'b', 'c']);
    await cluster.startAll();
    await cluster.settle(runRuleText(cluster.node('a'), hot));
    const own = defineRuleStep({ read: () => 0, compile: () => () => assert.fail('an action ran in a trial') });
    await cluster.settle(runRuleText(cluster.node('b'), `${idle}---\n${hot}`, { own }));
    await cluster.pass(500);
    rules = cluster.node('c').rpc.client(ruleContract);
  });

  it('hints that an output has no subscriber, except for an alarm, which needs none', async () => {
    const alarm = 'name: alarm\nfrom: /in/{id}\neach: id\nalarm: { raise: value.t > 30 }';
    await cluster.settle(runRuleText(cluster.node('c'), alarm));
    await publish(1, { t: 40 });
    await publish(1, { t: 1 });
    const [first, second] = (await cluster.settle(rules.list({}))).rules;
    assert.deepEqual([first?.counters['unheard'], first?.hint], [2, undefined]);
    assert.match(second?.hint ?? '', /nobody subscribes/);
  });

  it('omits that hint even if the first node does not report that the rule has an alarm', async () => {
    const plain = 'name: alarm\nfrom: /in/{id}\nto: /out';
    await cluster.settle(runRuleText(cluster.node('a'), plain));
    await cluster.settle(runRuleText(cluster.node('c'), `${plain}\nalarm: { raise: value.t > 30 }`));
    await publish(1, { t: 40 });
    const [row] = (await cluster.settle(rules.list({}))).rules;
    assert.deepEqual([row?.counters['unheard'], row?.hint], [1, undefined]);
  });

  it('summarizes a tap with exact counts, so that a flood does not hide a rare step', async () => {
    const counts: Record<string, number> = {};
    let entries = 0;
    const reading = (async (): Promise<void> => {
      for await (const entry of rules.tap({ name: 'hot', summary: true })) {
        const name = entry.kind === 'step' ? entry.step : entry.kind === 'event' ? entry.outcome : entry.kind;
        counts[name] = (counts[name] ?? 0) + (entry.count ?? 0);
        entries += 1;
        if (counts['filtered'] === 1000 && counts['steps.1.parallel.1'] === 3) return;
      }
    })();
    await publish(1000, { t: 29 });
    for (const id of [1, 2, 3]) cluster.node('c').bus.publish(`/in/${id}`, { t: 31 });
    await cluster.settle(reading);
    assert.deepEqual(counts, { filtered: 1000, out: 3, 'steps.1.parallel.1': 3 });
    assert.ok(entries <= 6, `${entries} entries`);
    await cluster.pass(500);
    assert.equal(actionServicesOf(cluster.node('a')).onStep, undefined);
  });

  it('lists pages with the sums of all nodes, the last failure and hints', async () => {
    await publish(20, { t: 1 });
    await publish(1, { x: 1 });
    const {
      rules: [row],
      next,
    } = await cluster.settle(rules.list({ limit: 1 }));
    assert.deepEqual(
      [row?.nodes, row?.counters['in'], row?.lastError?.event, next],
      [['a', 'b'], 21, '/in/0 {"x":1}', 'hot'],
    );
    const last = await cluster.settle(rules.list({ limit: 1, after: 'hot' }));
    assert.match(last.rules[0]?.hint ?? '', /no event has come on \/none/);
    assert.equal(last.next, undefined);
    cluster.kill('b', 'silent');
    assert.deepEqual((await cluster.settle(rules.list({}, { node: 'a' }))).missing, ['b']);
  });

  it('returns the source of a rule, and a flow diagram without secrets', async () => {
    const { text, flow } = await cluster.settle(rules.info({ name: 'hot', here: true }, { node: 'b' }));
    assert.equal(text, hot);
    assert.deepEqual(flow.actions[0]?.steps?.[0]?.steps, [
      { id: 'steps.1.parallel.1', kind: 'to', line: 7, text: '/out' },
    ]);
    const other = await cluster.settle(rules.info({ name: 'idle' }));
    assert.deepEqual([other.flow.actions[0]?.text, other.missing], ['url: https://chat.test/…, headers: …', []]);
    await assert.rejects(cluster.settle(rules.info({ name: 'none' })), { code: 'not-found' });
  });

  it('hides the key and the passphrase of tls in the source of a rule', async () => {
    const text = "name: keyed\nfrom: /none\nhttp: { url: 'https://a.test', tls: { passphrase: hunter2 } }\n";
    await cluster.settle(runRuleText(cluster.node('c'), text));
    await cluster.pass(500);
    const shown = await cluster.settle(rules.info({ name: 'keyed' }));
    assert.deepEqual(shown.text, text.replace('hunter2', '!hidden secret'));
  });

  it('pauses a rule, also on a node that starts it later', async () => {
    await cluster.settle(rules.pause({ name: 'hot', paused: true }));
    await cluster.settle(cluster.stop('a'));
    await cluster.settle(runRuleText(await cluster.settle(cluster.start('a')), hot));
    await publish(20, { t: 31 });
    await cluster.settle(rules.pause({ name: 'hot', paused: false }));
    await publish(5, { t: 31 });
    const { counters } = await cluster.settle(rules.info({ name: 'hot' }));
    assert.deepEqual([counters['paused'], counters['out']], [20, 5]);
  });

  it('resets the pause and the counters when all nodes of the rule have stopped', async () => {
    await cluster.settle(rules.pause({ name: 'hot', paused: true }));
    await publish(20, { t: 31 });
    for (const name of ['a', 'b']) await cluster.settle(cluster.stop(name));
    await cluster.settle(runRuleText(await cluster.settle(cluster.start('a')), hot));
    await publish(5, { t: 31 });
    const { counters } = await cluster.settle(rules.info({ name: 'hot' }));
    assert.deepEqual([counters['paused'], counters['out']], [0, 5]);
  });

  it('taps all nodes within a limit, survives the loss of one, and leaks no watcher @slow', async () => {
    const seen: RuleActivity[] = [];
    const reading = (async (): Promise<void> => {
      for await (const entry of rules.tap({ name: 'hot' }, { node: 'a' })) {
        if (seen.push(entry) > 0 && entry.kind === 'step') return;
      }
    })();
    await publish(1000, { t: 29 });
    assert.equal(seen.filter((entry) => 'why' in entry && entry.why === 'where is false: 29 > 30').length, 400);
    cluster.kill('b', 'reset');
    await cluster.pass(120_000);
    await publish(1, { t: 31 });
    await cluster.settle(reading);
    assert.deepEqual(
      seen.slice(400).map(({ kind }) => kind),
      ['omitted', 'event', 'step'],
    );
    assert.equal(actionServicesOf(cluster.node('a')).onStep, undefined);
  });

  it('checks and dry-runs a rule without side effects, and cuts off a long dry run @slow', async () => {
    const local = cluster.node('b').rpc.client(ruleContract);
    const tried = (text: string, waitMs = 0): ReturnType<typeof local.try> =>
      local.try({ text, waitMs, events: [{ topic: '/in/1', value: { t: 31 } }] }, { node: 'b' });
    const listener = cluster.node('b').bus.subscribe('/out', () => undefined);
    assert.equal((await cluster.settle(rules.check({ text: `kind: rule\n${hot}wehre: 1` }))).faults[0]?.line, 9);
    const { activity } = await tried(`${hot}own: 1`);
    assert.deepEqual(
      activity.flatMap((entry) => (entry.kind === 'output' ? [entry.action] : [])),
      ['own', 'publish'],
    );
    assert.equal(listener.stats.received, 0);
    await assert.rejects(
      tried(`${hot}with: { x: { table: limits.csv, key: id } }`),
      /no rule of this node has the table/,
    );
    assert.equal(
      (await tried('name: t\nfrom: /in/*\nalarm: { raise: true, repeat: 1m }', 300 * 86_400_000)).isCut,
      true,
    );
  });
});
