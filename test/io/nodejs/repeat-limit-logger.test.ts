import assert from 'node:assert/strict';
import { ClusterError } from '../../../src/base/errors.ts';
import { thrownToFields } from '../../../src/base/handler-bugs.ts';
import { type LogEntry, RepeatLimitLogger, logEntryToLine } from '../../../src/io/nodejs/repeat-limit-logger.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('the default logger of a node', () => {
  function make(): { simulator: Simulator; logger: RepeatLimitLogger; lines: string[] } {
    const [simulator, lines] = [new Simulator({ seed: 1 }), new Array<string>()];
    const print = (notice: LogEntry): void =>
      void lines.push(logEntryToLine(notice, 0).replace('1970-01-01T00:00:00.000Z ', ''));
    return { simulator, logger: new RepeatLimitLogger(simulator, print), lines };
  }

  it('prints every line of a temporarily set level, until that expires', async () => {
    const { simulator, logger, lines } = make();
    logger.setLevel('error', 1000, logger);
    logger.warn('hidden');
    logger.setLevel('debug', 5000, logger);
    await simulator.runUntil(() => false, 2000);
    assert.deepEqual(logger.state, { level: 'debug', defaultLevel: 'warn', leftMs: 3000 });
    for (let count = 0; count < 7; count += 1) logger.debug('a detail');
    logger.info('a change');
    await simulator.runUntil(() => false, 4000);
    logger.info('hidden');
    assert.deepEqual(lines, [
      'info  the log level was changed  to=error  durationMs=1000',
      'info  the log level was changed  to=debug  durationMs=5000',
      ...Array.from({ length: 7 }, () => 'debug  a detail'),
      'info  a change',
      'info  the log level is back at its default  to=warn',
    ]);
  });

  it('prints errors and warnings with their fields, and nothing else', () => {
    const { logger, lines } = make();
    logger.warn('another key', { address: '10.0.0.1:7700', count: 2, absent: undefined });
    logger.error('alone');
    logger.info('a change');
    logger.debug('a detail');
    assert.deepEqual(lines, ['warning  another key  address=10.0.0.1:7700  count=2', 'error  alone']);
  });

  it('prints every line that an option has requested', () => {
    const { logger, lines } = make();
    for (let count = 0; count < 9; count += 1) logger.info('connected', { id: 'a', requested: true });
    assert.deepEqual(
      lines,
      Array.from({ length: 9 }, () => 'info  connected  id=a'),
    );
  });

  it('prints five of one kind immediately, then one line per minute with the count', async () => {
    const { simulator, logger, lines } = make();
    for (let index = 0; index < 20; index += 1) logger.warn('full', { index });
    logger.warn('other');
    assert.deepEqual(lines, [...[0, 1, 2, 3, 4].map((index) => `warning  full  index=${index}`), 'warning  other']);
    await simulator.runUntil(() => lines.length > 6, 61_000);
    assert.equal(lines[6], 'warning  full  index=19  (15 more like this in the last minute)');
    logger.warn('full', { index: 20 });
    assert.equal(lines.length, 7);
    await simulator.runUntil(() => false, 200_000);
    assert.equal(lines.length, 8, 'a count for the second minute, and none for minutes without a repetition');
    logger.warn('full', { index: 21 });
    assert.equal(lines[8], 'warning  full  index=21');
  });

  it('prints identical lines once', async () => {
    const { simulator, logger, lines } = make();
    for (let index = 0; index < 20; index += 1) logger.error('threw', { topic: '/a' });
    await simulator.runUntil(() => false, 61_000);
    assert.deepEqual(lines, [
      'error  threw  topic=/a',
      'error  threw  topic=/a  (19 more like this in the last minute)',
    ]);
  });

  it('keeps a limited number of counters, whatever the messages are', () => {
    const { logger, lines } = make();
    for (let index = 0; index < 10_000; index += 1) logger.error(`text ${index}`);
    assert.equal(lines.length, 256 + 5);
  });

  it("shows where the program's code threw", () => {
    const { logger, lines } = make();
    const thrown = new TypeError('no such field');
    thrown.stack = 'TypeError: no such field\n    at handler (/app/server.ts:4:12)\n    at more';
    logger.error('a handler threw', thrownToFields(ClusterError.from(thrown, 'handler-failed')));
    logger.error('refused', { error: new ClusterError('unauthorized', 'another key') });
    assert.deepEqual(lines, [
      'error  a handler threw  error=[handler-failed] no such field\n  TypeError: no such field\n      at handler (/app/server.ts:4:12)\n      at more',
      'error  refused  error=[unauthorized] another key',
    ]);
  });

  it('prints a line for fields that JSON cannot write', () => {
    const { logger, lines } = make();
    const cycle: unknown[] = [];
    cycle.push(cycle);
    const hostile = {
      toJSON: () => {
        throw Object.create(null);
      },
    };
    logger.error('odd', { cycle, hostile, big: 1n, naked: Object.create(null), run: undefined });
    assert.deepEqual(lines, [
      'error  odd  cycle=a value of type object that cannot be printed  hostile=a value of type object that cannot be printed' +
        '  big=a value of type bigint that cannot be printed  naked={}',
    ]);
  });
});
