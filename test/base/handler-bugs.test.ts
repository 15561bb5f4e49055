import assert from 'node:assert/strict';
import { limitStacks, logHandlerBug } from '../../src/base/handler-bugs.ts';
import { createLogger, type Logger } from '../../src/base/logger.ts';
import { type LogEntry, RepeatLimitLogger } from '../../src/io/nodejs/repeat-limit-logger.ts';
import { Simulator } from '../../src/testing/simulator.ts';

describe('the log of handler bugs', () => {
  const methods = Array.from({ length: 50 }, (_, index) => `method${index}`);

  function failEachTwice(logger: Logger): void {
    for (const method of [...methods, ...methods]) logHandlerBug(logger, { method }, new Error('a bug'));
  }

  it('has one line for each bug of a minute, and stacks for the first 30', () => {
    const lines: unknown[] = [];
    const logger = createLogger((_level, _text, { method, handlerStack }) => {
      lines.push([method, handlerStack !== undefined]);
    });
    failEachTwice(limitStacks(logger, new Simulator({ seed: 1 })));
    assert.deepEqual(
      lines,
      methods.map((method, index) => [method, index < 30]),
    );
  });

  it('has at most 256 lines a minute, even for more bugs than it remembers', () => {
    const simulator = new Simulator({ seed: 1 });
    let lines = 0;
    const logger = limitStacks(
      createLogger(() => void (lines += 1)),
      simulator,
    );
    for (const expected of [256, 512]) {
      for (let call = 0; call < 600; call += 1) logHandlerBug(logger, { method: `method${call % 300}` }, 'a bug');
      assert.equal(lines, expected);
      simulator.run(60_000);
    }
  });

  it('counts the further bugs in the summary of the default logger', () => {
    const simulator = new Simulator({ seed: 1 });
    const entries: LogEntry[] = [];
    failEachTwice(limitStacks(new RepeatLimitLogger(simulator, (entry) => void entries.push(entry)), simulator));
    simulator.run(60_000);
    assert.deepEqual([entries.length, entries.at(-1)?.repeats], [31, 20]);
  });
});
