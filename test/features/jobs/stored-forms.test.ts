import assert from 'node:assert/strict';
import { must } from '../../../src/base/assert.ts';
import { endedToStatus, JobPaths } from '../../../src/features/jobs/job-records.ts';
import { createRun, findEnded, recordToText } from '../../../src/features/jobs/machine/run-records.ts';
import { JobBoard } from '../../../src/features/jobs/registry/job-board.ts';

describe('the stored keys of a job', () => {
  it('may have the dummy worker of a move, which is no worker', () => {
    const paths = new JobPaths('mail');
    const board = new JobBoard(paths.live);
    board.add({ path: paths.node('%moved'), value: '1000000000', revision: 1, created: 1 });
    board.add({ path: paths.node('a #2'), value: '+8', revision: 2, created: 2 });
    assert.deepEqual(board.listNodes(), ['a']);
  });

  it('keep the results that 0.4.0 has stored as JSON, packed or discarded', () => {
    const head = '{"format":1,"id":"x","attempt":1,"node":"a","endedAtMs":1,"state":"done"';
    const read = (rest: string) => endedToStatus(must(findEnded(`${head},${rest}}`), 'a run'));
    assert.deepEqual(read('"result":{"at":"1970-01-01T00:00:05.000Z"}').result, { at: '1970-01-01T00:00:05.000Z' });
    assert.deepEqual(read('"result":"1970-01-01T00:00:05.000Z","packed":"ANb/AAAABQ=="').result, new Date(5000));
    assert.equal(read('"resultError":"too-large"').resultError, 'too-large');
  });

  it('show the last error of a failed run only if it ended the run, or the run was cancelled', () => {
    const run = { ...createRun('x'), lastError: { name: 'Error', message: 'first' } };
    const failed = { id: 'x', state: 'failed', attempt: 2, node: 'a', endedAtMs: 1, run } as const;
    const outcomes = [{ error: 'second' }, { error: 'first' }, { error: 'cancelled', isCancelled: true }] as const;
    const records = outcomes.map((outcome) => must(findEnded(recordToText({ ...failed, ...outcome })), 'a run'));
    assert.deepEqual(
      records.map((record) => endedToStatus(record).lastError?.message),
      [undefined, 'first', 'first'],
    );
  });
});
