import assert from 'node:assert/strict';
import { CancelSource } from '../../../../src/base/cancel.ts';
import { ClusterError } from '../../../../src/base/errors.ts';
import { hopsHeader } from '../../../../src/features/rules/rule-hops.ts';
import { createRuleCounters } from '../../../../src/features/rules/rule-counters.ts';
import { command } from '../../../../src/features/rules/steps/command.ts';
import { everyMs, Throttle } from '../../../../src/features/rules/steps/every-ms.ts';
import { to } from '../../../../src/features/rules/steps/to.ts';
import { where } from '../../../../src/features/rules/steps/where.ts';
import type { RuleContext, RuleMessage, RuleNode, RuleStep } from '../../../../src/features/rules/api.ts';
import { checkRuleNode, ruleMessage } from '../../../../src/testing/conformance/rule-node.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { PlainCluster } from '../../devices/plain-bus.ts';

const mocha = { describe, it };

checkRuleNode(mocha, 'where', () => ({
  node: compile(where, (message) => isHot(message)),
  handled: [
    [ruleMessage(31), [31]],
    [ruleMessage(30), []],
  ],
  impossible: ruleMessage('no number'),
  settle: (promise) => promise,
}));

checkRuleNode(mocha, 'everyMs', () => ({
  node: compile(everyMs, 1000, { key: ({ captures }) => captures['x'] ?? '' }),
  handled: [
    [ruleMessage(1, { captures: { x: 'a' } }), [1]],
    [ruleMessage(2, { captures: { x: 'a' } }), []],
    [ruleMessage(3, { captures: { x: 'b' } }), [3]],
  ],
  impossible: undefined,
  settle: (promise) => promise,
}));

checkRuleNode(mocha, 'to', () => ({
  node: compile(to, () => '/out', { select: ({ value }) => [value] }),
  handled: [[ruleMessage(1), [[1]]]],
  impossible: ruleMessage(1, { headers: { [hopsHeader]: '16' } }),
  settle: (promise) => promise,
}));

checkRuleNode(mocha, 'command', () => {
  const simulator = new Simulator({ seed: 1 });
  const bus = new PlainCluster(simulator).bus('n1');
  bus.respond('/device/p/d/command/{name}', ({ value, captures }) => {
    if (value === 'impossible') throw new ClusterError('remote', 'no');
    return [captures['name'], value];
  });
  const settings = {
    product: () => 'p',
    device: () => 'd',
    name: () => 'fan',
    input: ({ value }: RuleMessage) => value,
    timeoutMs: 1000,
  };
  return {
    node: compile(command, settings, { bus, clock: simulator }),
    handled: [[ruleMessage(7), [['fan', 7]]]],
    impossible: ruleMessage('impossible'),
    settle: (promise) => simulator.settle(promise, 5000),
  };
});

describe('the step everyMs', () => {
  it('passes a key again after its interval, and evicts the oldest key beyond its limit', () => {
    const simulator = new Simulator({ seed: 1 });
    const counters = createRuleCounters();
    const options = { periodMs: 1000, key: ({ topic }: RuleMessage) => topic, keysMax: 2 };
    const node = new Throttle(simulator, options, counters);
    const passed: string[] = [];
    const give = (topic: string): void => node.handle(ruleMessage(0, { topic }), (next) => passed.push(next.topic));
    for (const topic of ['/a', '/b', '/a', '/c', '/b']) give(topic);
    // /a was forgotten for /c, so it passes too early.
    give('/a');
    assert.deepEqual(passed, ['/a', '/b', '/c', '/a']);
    simulator.run(1000);
    give('/c');
    assert.equal(passed.at(-1), '/c');
    assert.equal(counters.throttled, 2);
  });
});

describe('the step to', () => {
  it('counts the rules that an event came through', () => {
    const bus = new PlainCluster(new Simulator({ seed: 1 })).bus('n1');
    const headers: string[] = [];
    bus.subscribe('/out', (event) => void headers.push(event.headers[hopsHeader] ?? ''));
    const node = compile(to, () => '/out', { bus });
    void node.handle(ruleMessage(1), (next) => void node.handle(next, () => undefined));
    // What a device wrote there itself neither stops it nor lets it go on for ever.
    for (const forged of ['-1000', 'x', '1e400']) {
      void node.handle(ruleMessage(1, { headers: { [hopsHeader]: forged } }), () => undefined);
    }
    assert.deepEqual(headers, ['1', '2', '1', '1', '1']);
  });
});

/** Makes a running step of its settings, without a rule file. */
function compile<Settings>(step: RuleStep<Settings>, settings: Settings, given: Partial<RuleContext> = {}): RuleNode {
  const clock = new Simulator({ seed: 1 });
  const bus = new PlainCluster(clock).bus('n1');
  const shared = { rule: 'r', key: undefined, select: undefined, counters: createRuleCounters() };
  const compiled = step.compile(settings, { ...shared, bus, clock, cancel: new CancelSource(), ...given });
  assert.ok(typeof compiled === 'object');
  return compiled;
}

function isHot({ value }: RuleMessage): boolean {
  if (typeof value !== 'number') throw new ClusterError('handler-failed', 'no number');
  return value > 30;
}
