import assert from 'node:assert/strict';
import { askAgain } from '../../../src/cli/project/ask-again.js';
import { ClusterError, type ErrorCode } from '../../../src/core/errors.js';

describe('work for a cluster that is not ready', () => {
  it('is repeated until it succeeds', async () => {
    assert.deepEqual(await run('deadline-exceeded', 2), [3, true]);
  });

  it('is given up after five tries, or when the pause says so', async () => {
    assert.deepEqual(await run('unavailable', Infinity), [5, false]);
    assert.deepEqual(await run('unavailable', Infinity, false), [1, false]);
  });

  it('is not repeated after a mistake in a file', async () => {
    assert.deepEqual(await run('invalid-options', 1), [1, false]);
  });
});

/** The number of tries, and whether the last one has succeeded. */
async function run(code: ErrorCode, failures: number, goesOn = true): Promise<readonly [number, boolean]> {
  let tries = 0;
  const work = (): Promise<void> => {
    tries += 1;
    return tries > failures ? Promise.resolve() : Promise.reject(new ClusterError(code, 'no'));
  };
  const [{ status }] = await Promise.allSettled([askAgain(work, () => Promise.resolve(goesOn))]);
  return [tries, status === 'fulfilled'];
}
