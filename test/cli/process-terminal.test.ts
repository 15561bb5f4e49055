import assert from 'node:assert/strict';
import { escapeForTerminal } from '../../src/base/log-text.ts';

describe('a line for the terminal', () => {
  it('escapes control characters and bidirectional overrides', () => {
    const shown = escapeForTerminal('b\u202E2 \u009B2J \u001B[2J \u009B[31m \r \u0007');
    assert.equal(shown, String.raw`b\u202e2 \u009b2J \u001b[2J \u009b[31m \u000d \u0007`);
  });

  it('keeps its colours and line ends, and the meaning of JSON', () => {
    const line = '\u001B[36mboiler\u001B[39m\tä\r\nnext\n';
    assert.equal(escapeForTerminal(line), line);
    const value = { note: '\u009B2J\u202E' };
    assert.deepEqual(JSON.parse(escapeForTerminal(JSON.stringify(value))), value);
  });
});
