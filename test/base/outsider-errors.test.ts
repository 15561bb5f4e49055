import assert from 'node:assert/strict';
import { readErrorBody, writeErrorBody } from '../../src/base/error-body.ts';
import { toErrorRecord } from '../../src/base/error-record.ts';
import { ClusterError, markAsNotRun } from '../../src/base/errors.ts';
import { createLogger, type LogFields } from '../../src/base/logger.ts';
import { OutsiderErrors } from '../../src/base/outsider-errors.ts';
import { textToBytes } from '../../src/base/text.ts';
import { errorToRefusal, refusalToError } from '../../src/features/edge/refusal.ts';
import { UnrecoverableError } from '../../src/features/jobs/api/job-errors.ts';
import { entryToOutcome } from '../../src/features/workers/worker-session.ts';
import { Simulator } from '../../src/testing/simulator.ts';

const secret = 'select * from users where email = ann@example.com';
const origin = { node: 'a', exposeStacks: false };
const read = (data: Uint8Array): ClusterError => readErrorBody({ data, node: 'a', ran: true, code: 'remote' });
const routes: readonly ((error: ClusterError) => ClusterError)[] = [
  (error) => error,
  (error) => read(writeErrorBody(error, origin)),
  (error) => read(writeErrorBody(error, { ...origin, exposeStacks: true })),
  (error) => read(writeErrorBody(markAsNotRun(read(writeErrorBody(error, origin))), origin)),
  (error) => read(writeErrorBody(refusalToError(errorToRefusal(1, error)), origin)),
];

describe('the errors for outsiders', () => {
  let clock: Simulator;
  let lines: LogFields[];
  let errors: OutsiderErrors;

  beforeEach(() => {
    [clock, lines] = [new Simulator({ seed: 1 }), []];
    const logger = createLogger((_level, _text, fields) => void lines.push(fields));
    errors = new OutsiderErrors(clock, logger, false);
  });

  function assertHidden(error: ClusterError): void {
    const hidden = errors.hide(error);
    const logId = /^\[remote\] an unexpected error occurred \(log id (\w{8})\)$/.exec(hidden.message)?.[1];
    assert.equal(Reflect.get(Object(hidden.details), 'logId'), logId ?? hidden.message);
    assert.equal(hidden.cause, undefined);
    assert.ok(lines.some((line) => line['logId'] === logId && String(line['error']).includes(secret)));
  }

  it('have only a log id for whatever a handler throws, however it travels', () => {
    for (const thrown of [new Error(secret), secret, { message: secret }, new AggregateError([new Error(secret)])]) {
      for (const route of routes) assertHidden(route(ClusterError.from(thrown, 'remote')));
    }
  });

  it('have only a log id for an error of a node of 0.4.0, a Java service or an HTTP worker', () => {
    const body = { code: 'remote', message: secret, node: 'old' };
    const causes = [{ name: 'Error', message: secret }];
    for (const sent of [body, { ...body, causes }, { ...body, details: { idempotency: 'replayed' } }]) {
      assertHidden(read(textToBytes(JSON.stringify(sent))));
    }
    assertHidden(read(textToBytes(secret)));
    const outcome = entryToOutcome({ id: '1', error: secret });
    assert.ok(outcome.kind === 'failed');
    assertHidden(outcome.error);
  });

  it('keep the message and details of a deliberate error, but not its cause', () => {
    for (const code of ['conflict', 'remote'] as const) {
      for (const context of [{}, { cause: new Error(secret) }, { details: [7], cause: new Error(secret) }]) {
        for (const route of routes) {
          const error = route(new ClusterError(code, 'sold out', context));
          const { message, details, cause } = errors.hide(error);
          assert.deepEqual([message, details, cause], [error.message, context.details, undefined]);
        }
      }
    }
    assert.deepEqual(lines, []);
  });

  it('log a repeated error once a minute, and say so if the log is full', async () => {
    const hide = (message: string): string => errors.hide(ClusterError.from(message, 'remote')).message;
    const first = hide('0');
    for (let count = 0; count < 100; count += 1) hide(String(count));
    assert.match(hide('100'), /too many to log it$/);
    assert.deepEqual([hide('0'), lines.length], [first, 100]);
    await clock.runAsync(60_000);
    assert.match(hide('100'), /log id/);
  });

  it('have no stack of a job, and only a deliberate message', () => {
    const cause = new Error(secret);
    for (const thrown of [cause, secret, ClusterError.from(cause, 'remote')]) {
      const hidden = JSON.stringify(errors.hideRecord(toErrorRecord(thrown), {}));
      assert.doesNotMatch(hidden, /ann@|stack/);
      assert.ok(hidden.includes(`log id ${String(lines.at(-1)?.['logId'])}`));
    }
    assert.match(String(lines[0]?.['handlerStack']), /ann@.*\n {4}at .*outsider-errors/);
    assert.deepEqual(errors.hideRecord(toErrorRecord(new UnrecoverableError('no such order', { cause })), {}), {
      name: 'UnrecoverableError',
      message: 'no such order',
    });
  });
});
