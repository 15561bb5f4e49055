import assert from 'node:assert/strict';
import { boolean, duration } from '../../src/config/kinds.ts';
import { readBody, readJson, readQuery } from '../../src/console/read-input.ts';
import { textToBytes } from '../../src/base/text.ts';

const shape = { timeoutMs: duration({ required: true }), dryRun: boolean() };

const ofQuery = (text: string): unknown => readQuery(shape, { query: new URLSearchParams(text) });
const ofBody = (value: object): unknown => readBody(shape, { body: textToBytes(JSON.stringify(value)) });

describe('the input of an HTTP request', () => {
  it('may have names in snake_case', () => {
    assert.deepEqual(ofQuery('timeout_ms=5&dry_run=true'), { timeoutMs: 5, dryRun: true });
    assert.deepEqual(ofBody({ timeout_ms: 5, dry_run: true }), { timeoutMs: 5, dryRun: true });
  });

  it('keeps the digits of long integers, and must be JSON that can be sent', () => {
    const read = (text: string): unknown => readJson({ body: textToBytes(text) });
    assert.deepEqual(read('{"id":12345678901234567890}'), { id: '12345678901234567890' });
    assert.throws(() => read('{"id":'), /not valid JSON/);
    assert.throws(() => read('{"__proto__":1}'), /cannot be sent/);
  });

  it('is validated under each spelling of a name', () => {
    assert.throws(() => ofQuery('timeout_ms=zz'), /timeout_ms: give a time/);
    assert.throws(() => ofBody({ timeout_ms: 5, timeoutMs: 6 }), /the same field/);
  });
});
