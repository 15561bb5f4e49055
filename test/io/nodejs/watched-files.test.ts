import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { mock } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import type { Clock } from '../../../src/base/clock.ts';
import { silentLogger } from '../../../src/base/logger.ts';
import { WatchedFiles } from '../../../src/io/nodejs/watched-files.ts';
import { Simulator } from '../../../src/testing/simulator.ts';

describe('a watched file', () => {
  let folder: string;
  before(() => (folder = mkdtempSync(join(tmpdir(), 'watched-'))));
  after(() => rmSync(folder, { recursive: true }));

  it('is read while it is rewritten slowly, but settles only with the final content', async () => {
    const simulator = new Simulator({ seed: 1 });
    const planned: number[] = [];
    const clock: Clock = {
      now: () => simulator.now(),
      wallMs: () => simulator.wallMs(),
      afterTurn: (run) => simulator.afterTurn(run),
      setTimer: (at, run) => {
        planned.push(at);
        return simulator.setTimer(at, run);
      },
    };
    const wait = async (seconds: number): Promise<void> => {
      for (let left = seconds; left > 0; left -= 1) {
        planned.length = 0;
        await simulator.runAsync(1000);
        // The next check is planned when the disk has answered.
        while (planned.length === 0) await setImmediate();
      }
    };
    const path = join(folder, 'users');
    const files = new WatchedFiles({ clock, logger: silentLogger });
    const seen: string[] = [];
    writeFileSync(path, 'ann bea');
    await files.watch(
      [path],
      (text) => seen.push(text),
      () => seen.push('settled'),
    );
    for (const text of ['', 'ann']) {
      writeFileSync(path, text);
      await wait(20);
    }
    assert.deepEqual(seen.splice(0), ['ann bea', 'settled', '', 'ann']);
    await wait(50);
    await files.reload();
    files.stop();
    assert.deepEqual(seen, ['settled', 'ann', 'settled']);
  });

  it('takes effect within a second of a change', async () => {
    const simulator = new Simulator({ seed: 1 });
    const setTimer = mock.method(simulator, 'setTimer');
    const path = join(folder, 'revoked');
    const files = new WatchedFiles({ clock: simulator, logger: silentLogger });
    writeFileSync(path, 'ann bea');
    const current = await files.watch([path], (text) => text);
    const startMs = simulator.now();
    writeFileSync(path, 'ann');
    for (let checks = 1; current() !== 'ann'; checks += 1) {
      await simulator.runAsync(Number(setTimer.mock.calls.at(-1)?.arguments[0]) - simulator.now());
      while (setTimer.mock.callCount() === checks) await setImmediate();
    }
    files.stop();
    assert.ok(simulator.now() - startMs < 1000, `${simulator.now() - startMs} ms`);
  });

  it('is reloaded immediately on request, without settling, and keeps its value if the new content is invalid', async () => {
    const path = join(folder, 'number');
    const files = new WatchedFiles({ clock: new Simulator({ seed: 1 }), logger: silentLogger });
    let settledCount = 0;
    writeFileSync(path, '1');
    const current = await files.watch(
      [path],
      (text) => BigInt(text),
      () => (settledCount += 1),
    );
    const change = async (text: string): Promise<unknown> => {
      writeFileSync(path, text);
      return [(await WatchedFiles.readAllNow()).includes(path), current()];
    };
    assert.deepEqual([await change('2'), await change('x'), settledCount], [[true, 2n], [false, 2n], 1]);
    files.stop();
    assert.deepEqual(await change('3'), [false, 2n]);
  });
});
