import assert from 'node:assert/strict';
import { boolean, duration } from '../../src/config/kinds.js';
import { readBody, readQuery } from '../../src/console/read-input.js';
import { textToBytes } from '../../src/core/text.js';

const shape = { timeoutMs: duration({ required: true }), dryRun: boolean() };

const ofQuery = (text: string): unknown => readQuery(shape, { query: new URLSearchParams(text) });
const ofBody = (value: object): unknown => readBody(shape, { body: textToBytes(JSON.stringify(value)) });

describe('the input of an HTTP request', () => {
  it('may have names in snake_case', () => {
    assert.deepEqual(ofQuery('timeout_ms=5&dry_run=true'), { timeoutMs: 5, dryRun: true });
    assert.deepEqual(ofBody({ timeout_ms: 5, dry_run: true }), { timeoutMs: 5, dryRun: true });
  });

  it('is checked under each name', () => {
    assert.throws(() => ofQuery('timeout_ms=zz'), /timeout_ms: give a time/);
    assert.throws(() => ofBody({ timeout_ms: 5, timeoutMs: 6 }), /the same field/);
  });
});
