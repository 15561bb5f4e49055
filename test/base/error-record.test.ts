import assert from 'node:assert/strict';
import { errorToLine, errorToLines, toErrorRecord } from '../../src/base/error-record.ts';

describe('the record of an error', () => {
  for (const [thrown, line] of [
    [
      new TypeError('fetch failed', { cause: new Error('refused') }),
      'TypeError: fetch failed, caused by Error: refused',
    ],
    [new AggregateError([new Error('on ::1'), new Error('on 127.0.0.1')], ''), 'AggregateError: on ::1; on 127.0.0.1'],
    [{ status: 503, headers: { authorization: 'secret' } }, 'Error: {"status":503}'],
    ['no paper', 'Error: no paper'],
    [undefined, 'Error: undefined'],
  ] as const) {
    it(`reads ${line}, also after it was stored`, () => {
      const record = toErrorRecord(thrown);
      assert.equal(errorToLine(record), line);
      assert.deepEqual(toErrorRecord(JSON.parse(JSON.stringify(record))), record);
    });
  }

  it('is bounded for a long error that is its own cause', () => {
    const error = new Error('x'.repeat(100_000));
    error.cause = error;
    assert.ok(JSON.stringify(toErrorRecord(error)).length < 12_000);
  });

  it('keeps the trace of another language', () => {
    const record = toErrorRecord({ name: 'KeyError', message: 'id', stack: '  File "a.py", line 3', cause: 'why' });
    assert.deepEqual(errorToLines(record), ['KeyError: id', '  File "a.py", line 3', 'caused by Error: why']);
  });
});
