import assert from 'node:assert/strict';
import { readErrorBody, writeErrorBody } from '../../../src/base/error-body.ts';
import { ClusterError } from '../../../src/base/errors.ts';
import { thrownToFields } from '../../../src/base/handler-bugs.ts';
import type { LogFields } from '../../../src/base/logger.ts';
import { adaptLogger } from '../../../src/io/nodejs/choose-logger.ts';
import { JsonLogger } from '../../../src/io/nodejs/json-logger.ts';
import { logEntryToJson, logEntryToString } from '../../../src/io/nodejs/repeat-limit-logger.ts';

const formats: Readonly<Record<string, (fields: LogFields) => string>> = {
  text: (fields) => logEntryToString({ text: 'failed', fields, repeats: 0 }),
  json: (fields) => logEntryToJson({ level: 'error', text: 'failed', fields, repeats: 0 }, 0),
  JsonLogger: (fields) => {
    let line = '';
    new JsonLogger({ write: (written) => void (line = written) }).error('failed', fields);
    return line;
  },
  pino: (fields) => {
    let line = '';
    const write = (written: unknown): void => void (line = JSON.stringify(written));
    const pino = { error: write, info: write, debug: write, bindings: () => ({}), levels: {} };
    adaptLogger(pino).error('failed', fields);
    return line;
  },
};

describe('the errors of an AggregateError', () => {
  const errors = [new Error('refused on ::1'), new Error('refused on 127.0.0.1')];
  const messages = /refused on ::1; refused on 127\.0\.0\.1/;
  // Node.js throws one without a message when all addresses of a host refuse a connection.
  const refused = new AggregateError(errors, '');
  const fetchFailed = new TypeError('fetch failed', { cause: refused });

  for (const [name, format] of Object.entries(formats)) {
    it(`are in the log format ${name}`, () => {
      assert.match(format({ error: refused }), messages);
      assert.match(format({ error: ClusterError.from(refused, 'unavailable') }), messages);
      assert.match(format(thrownToFields(fetchFailed)), messages);
      assert.match(format({ error: new AggregateError(errors, 'all failed') }), /all failed: refused on ::1; refused/);
    });
  }

  it('reach a caller on another node', () => {
    const data = writeErrorBody(ClusterError.from(fetchFailed, 'remote'), { node: 'a', exposeStacks: false });
    const { cause } = readErrorBody({ data, node: 'a', ran: true, code: 'remote' });
    assert.match(String(Object(cause).cause), messages);
  });

  it('may include the AggregateError itself', () => {
    const cycle = new AggregateError(errors, '');
    cycle.errors.push(cycle);
    for (const format of Object.values(formats)) assert.match(format({ error: cycle }), messages);
  });
});
