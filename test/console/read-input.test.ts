import assert from 'node:assert/strict';
import { boolean, duration } from '../../src/config/kinds.ts';
import { prepareJson, readBody, readJson, readQuery } from '../../src/console/read-input.ts';
import { textToBytes } from '../../src/base/text.ts';
import { finishNow } from '../../src/base/time/slices.ts';

const shape = { timeoutMs: duration({ required: true }), dryRun: boolean() };

const ofQuery = (text: string): unknown => readQuery(shape, { query: new URLSearchParams(text) });
const ofBody = (value: object): unknown => readBody(shape, { body: textToBytes(JSON.stringify(value)) });

describe('the input of an HTTP request', () => {
  it('may have names in snake_case', () => {
    assert.deepEqual(ofQuery('timeout_ms=5&dry_run=true'), { timeoutMs: 5, dryRun: true });
    assert.deepEqual(ofBody({ timeout_ms: 5, dry_run: true }), { timeoutMs: 5, dryRun: true });
  });

  it('gives the same value or error if it was read ahead in slices', () => {
    const prepared = (text: string): { body: Uint8Array } => {
      const request = { body: textToBytes(text) };
      finishNow(prepareJson(request));
      return request;
    };
    const request = prepared('{"id":12345678901234567890}');
    assert.deepEqual(readJson(request), { id: '12345678901234567890' });
    assert.equal(readJson(request), readJson(request));
    const [cut, unsafe] = [prepared('{"id":'), prepared('{"__proto__":1}')];
    assert.throws(() => readJson(cut), /not valid JSON/);
    assert.throws(() => readJson(unsafe), /cannot be sent/);
  });

  it('is validated under each spelling of a name', () => {
    assert.throws(() => ofQuery('timeout_ms=zz'), /timeout_ms: give a time/);
    assert.throws(() => ofBody({ timeout_ms: 5, timeoutMs: 6 }), /the same field/);
  });
});
