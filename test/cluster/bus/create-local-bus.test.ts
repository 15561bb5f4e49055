import assert from 'node:assert/strict';
import { z } from 'zod';
import { createLocalBus } from '../../../src/cluster/bus/create-local-bus.ts';
import { defineEvent } from '../../../src/cluster/bus/define-event.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('a bus without a node', () => {
  it('needs no options and has all features of a bus', async () => {
    const bus = createLocalBus();
    const seen: unknown[] = [];
    bus.subscribe('/room/{room}', ({ captures, value, source }) => seen.push([captures['room'], value, source]));
    bus.respond('/sum', ({ value }) => Number(value) + 1);
    assert.deepEqual(bus.publish('/room/hall', 1), { local: 1, nodes: 0, groups: 0, dropped: 0 });
    assert.deepEqual(seen, [['hall', 1, 'local']]);
    assert.equal((await bus.request('/sum', 41)).value, 42);
    bus.stop();
    assert.throws(() => bus.publish('/room/hall', 2), { code: 'stopped' });
  });

  it('takes hooks, a logger, a name, a clock and random numbers', () => {
    const lines: string[] = [];
    const simulator = new Simulator({ seed: 1 });
    const logger = { error: (text: string) => lines.push(text), info: () => undefined, debug: () => undefined };
    const hooks = { allow: ({ topic }: { topic: string }) => topic !== '/secret' };
    const bus = createLocalBus({ name: 'edge', logger, hooks, clock: simulator, random: simulator.random });
    bus.subscribe('/open', ({ source }) => {
      assert.equal(source, 'edge');
      throw new Error('told to the logger');
    });
    bus.publish('/open', 1);
    assert.match(lines.join(), /^an event handler threw/);
    assert.throws(() => bus.publish('/secret', 1), { code: 'unauthorized' });
  });

  it('blames the schema for a value that it refuses, and the handler for one that it publishes', () => {
    const lines: string[] = [];
    const logger = { error: (text: string) => lines.push(text), info: () => undefined, debug: () => undefined };
    const bus = createLocalBus({ logger });
    const paid = defineEvent('/paid', z.number().positive());
    paid.subscribe(bus, () => paid.publish(bus, {}, -1));
    bus.publish('/paid', 'five');
    bus.publish('/paid', 5);
    assert.deepEqual(
      lines.map((line) => line.split(':')[0]),
      ['a subscription refused the value of an event', 'an event handler threw'],
    );
  });

  it('takes hooks that are methods of a class', () => {
    class Guard {
      readonly #secret = '/secret';

      allow({ topic }: { topic: string }): boolean {
        return topic !== this.#secret;
      }
    }
    const bus = createLocalBus({ hooks: new Guard() });
    assert.equal(bus.publish('/open', 1).dropped, 0);
    assert.throws(() => bus.publish('/secret', 1), { code: 'unauthorized' });
  });

  const wrong: readonly (readonly [options: unknown, message: RegExp])[] = [
    [
      { checkvalues: true },
      /createLocalBus takes no option checkvalues; did you mean checkValues.+ name, hooks, checkValues/,
    ],
    [5, /the options of createLocalBus: give an object/],
    [{ name: 5 }, /option name: give a string, not 5/],
    [{ hooks: { onpublish: () => undefined } }, /hooks takes no option onpublish; did you mean onPublish/],
    [{ clock: Date }, /option clock: give a clock/],
    [{ random: Math.random }, /option random: give a Random/],
    [{ logger: {} }, /option logger: give a logger/],
  ];
  for (const [options, message] of wrong) {
    it(`refuses ${JSON.stringify(options)}: ${message}`, () => {
      assert.throws(
        () => createLocalBus(options as object),
        (error: Error & { code?: string }) => error.code === 'invalid-options' && message.test(error.message),
      );
    });
  }
});
