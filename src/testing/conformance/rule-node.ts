import assert from 'node:assert/strict';
import type { RuleMessage, RuleNode } from '../../features/rules/api.ts';
import { describeCases, type TestRunner } from './suite.ts';

/** A new rule node, with sample messages and their expected outputs. */
export interface RuleNodeFixture {
  readonly node: RuleNode;
  /** Messages, each with the values that the node passes on, in order. */
  readonly handled: readonly (readonly [message: RuleMessage, values: readonly unknown[]])[];
  /** A message that the node cannot handle. `undefined` if it handles all. */
  readonly impossible: RuleMessage | undefined;
  /** Advances time until a promise of the node settles. */
  settle<T>(promise: Promise<T>): Promise<T>;
}

/** Tests that every rule node must pass. */
export function checkRuleNode(runner: TestRunner, name: string, make: () => RuleNodeFixture): void {
  describeCases(runner, `${name} as a rule node`, cases, (check) => check(make()));
}

/** Creates a message for a rule node, with defaults for what a test does not need. */
export function ruleMessage(value: unknown, more: Partial<RuleMessage> = {}): RuleMessage {
  return { topic: '/a', value, headers: {}, source: 'n1', captures: {}, ...more };
}

const cases: Readonly<Record<string, (fixture: RuleNodeFixture) => Promise<void>>> = {
  'has a kind to be named by': async ({ node }) => {
    assert.match(node.kind, /^[a-z][a-z-]*$/);
  },

  'hands on what it should, and nothing after it is done': async (fixture) => {
    for (const [message, values] of fixture.handled) {
      const outputs: unknown[] = [];
      const done = fixture.node.handle(message, (next) => outputs.push(next.value));
      if (done !== undefined) await fixture.settle(done);
      assert.deepEqual(outputs, values);
      await fixture.settle(Promise.resolve());
      assert.deepEqual(outputs, values);
    }
  },

  'changes nothing of the message that it got': async (fixture) => {
    for (const [message] of fixture.handled) {
      const before = structuredClone(message);
      const done = fixture.node.handle(message, () => undefined);
      if (done !== undefined) await fixture.settle(done);
      assert.deepEqual(message, before);
    }
  },

  'fails for a message that it cannot handle, and goes on with the next': async (fixture) => {
    const { node, impossible, handled } = fixture;
    if (impossible === undefined) return;
    const outputs: unknown[] = [];
    await assert.rejects(async () => {
      const done = node.handle(impossible, (next) => outputs.push(next.value));
      if (done !== undefined) await fixture.settle(done);
    });
    assert.equal(outputs.length, 0);
    const [first] = handled;
    if (first === undefined) return;
    const done = node.handle(first[0], (next) => outputs.push(next.value));
    if (done !== undefined) await fixture.settle(done);
    assert.deepEqual(outputs, first[1]);
  },
};
