import assert from 'node:assert/strict';
import { terminalLogger } from '../../src/cli/terminal-logger.ts';
import { timeToText } from '../../src/base/date-text.ts';
import { KeptTerminal } from './cli-fixture.ts';

describe('the log of a node on the command line', () => {
  const error = new Error('No such key: temperature');

  it('is a line on standard error for each error', () => {
    const terminal = new KeptTerminal();
    const logger = terminalLogger(terminal, false);
    logger.error('a rule failed', { rule: 'hot', error });
    logger.error('alone');
    logger.error('counted', { count: 2, names: ['a'] });
    logger.info('link up', { node: 'b' });
    logger.debug('more');
    assert.deepEqual(terminal.lines, []);
    const time = timeToText(terminal.clock.wallMs());
    assert.deepEqual(terminal.notes, [
      `${time} error  a rule failed  rule=hot  error=No such key: temperature`,
      `${time} error  alone`,
      `${time} error  counted  count=2  names=["a"]`,
    ]);
  });

  it('is JSON with --json, without the fields that have no value', () => {
    const terminal = new KeptTerminal();
    terminalLogger(terminal, true).error('a rule failed', { rule: 'hot', error, key: undefined });
    assert.deepEqual(JSON.parse(terminal.notes[0] ?? ''), {
      kind: 'error',
      text: 'a rule failed',
      rule: 'hot',
      error: 'No such key: temperature',
      time: timeToText(terminal.clock.wallMs()),
      level: 'error',
    });
  });

  it('keeps the kind warning, and own fields that are named time or level', () => {
    const terminal = new KeptTerminal();
    terminalLogger(terminal, true).warn('the tank is low', { level: 3, time: 7 });
    assert.deepEqual(terminal.notes, ['{"kind":"warning","text":"the tank is low","level":3,"time":7}']);
  });
});
