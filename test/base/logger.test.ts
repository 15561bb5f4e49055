import assert from 'node:assert/strict';
import { completeLogger } from '../../src/base/logger.ts';

describe('a user-supplied logger', () => {
  it('receives warnings as errors if it has no warn method', () => {
    class Kept {
      readonly lines: string[] = [];
      error(text: string): void {
        this.lines.push(`error ${text}`);
      }
      info(text: string): void {
        this.lines.push(`info ${text}`);
      }
      debug(text: string): void {
        this.lines.push(`debug ${text}`);
      }
    }
    const kept = new Kept();
    const logger = completeLogger(kept, () => assert.fail());
    for (const level of ['error', 'warn', 'info', 'debug'] as const) logger[level]('a');
    assert.deepEqual(kept.lines, ['error a', 'error a', 'info a', 'debug a']);
  });

  it('does not affect the caller when it throws', () => {
    const thrown: unknown[] = [];
    const logger = completeLogger(
      {
        error: () => {
          throw new Error('disk full');
        },
        info: () => undefined,
        debug: () => undefined,
      },
      (error) => thrown.push(error),
    );
    logger.error('a');
    logger.warn('b');
    assert.equal(thrown.length, 2);
  });
});
