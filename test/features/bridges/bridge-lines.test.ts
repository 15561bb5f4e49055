import assert from 'node:assert/strict';
import { testToLine } from '../../../src/features/bridges/commands/bridge-lines.ts';

describe('the output line of a tested server', () => {
  it('stays one line without colours, whatever the server responded', () => {
    const result = { id: 'bridge/up', node: 'a', server: 'http://s', isReached: false, tookMs: 1 };
    assert.equal(
      testToLine({ ...result, note: 'no\n\u001B[32mreached' }),
      String.raw`bridge/up  http://s  failed from a: no\n\u001b[32mreached`,
    );
  });
});
