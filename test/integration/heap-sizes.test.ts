import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { builtCommand } from './built-package.ts';

/**
 * For each of the given loads of the event loop, it allocates until two full collections have passed, and keeps the last 64 MB.
 * A load between 0 and 1 is the share of the seconds in which the event loop is never idle. Before the first load, the loop is idle for `IDLE_START_MS`.
 * It prints two sizes of the last load in MiB, and ends the process before the node starts: the median of a semi-space, which V8 lets overflow
 * while it marks the old generation, and the maximum of the old generation.
 */
const workload = `
import { getHeapSpaceStatistics } from 'node:v8';
import { constants } from 'node:perf_hooks';
const kept = [];
let young, old, collections;
const idleStart = [{ utilization: 0, active: 0, idle: Number(process.env.IDLE_START_MS) }];
new PerformanceObserver((list) => {
  collections += list.getEntries().filter(({ detail }) => detail.kind === constants.NODE_PERFORMANCE_GC_MAJOR).length;
}).observe({ entryTypes: ['gc'] });
for (const load of process.env.LOADS.split(',').map(Number)) {
  const sampleMs = load === 0 ? 10_000 : 1000;
  let samples = 0;
  performance.eventLoopUtilization = (since) => {
    if (since !== undefined && idleStart.length > 0) return idleStart.pop();
    const utilization = Number(since !== undefined && (samples++ % 4) / 4 < load);
    return { utilization, active: sampleMs * utilization, idle: sampleMs * (1 - utilization) };
  };
  young = [];
  old = collections = 0;
  for (let count = 0; count < 60_000 || collections < 2; count += 1) {
    kept[count % 8000] = new Array(1000);
    if (count % 100 > 0) continue;
    await new Promise(setImmediate);
    for (const space of getHeapSpaceStatistics()) {
      if (space.space_name === 'new_space') young.push(space.space_used_size + space.space_available_size);
      if (space.space_name === 'old_space') old = Math.max(old, space.space_used_size);
    }
  }
}
process.stdout.write([young.sort((a, b) => a - b)[young.length >> 1] >> 20, old >> 20].join(), () => process.exit());
await new Promise(() => undefined);`;

/** The garbage that survives an incremental collection depends on the speed of the machine. */
const atomic = ['--no-incremental-marking', '--single-threaded-gc'];
/** V8 would soon allocate the arrays of the workload in the old generation, and the young one would never grow. */
const allYoung = ['--no-allocation-site-pretenuring'];

describe('the heap of scalebus node', () => {
  let folder: string;

  before(() => {
    folder = mkdtempSync(join(tmpdir(), 'scalebus-heap-'));
    writeFileSync(join(folder, 'workload.mjs'), workload);
  });

  after(() => rmSync(folder, { recursive: true }));

  async function measure(
    loads: readonly number[],
    flags: readonly string[],
    variables: Readonly<Record<string, string>> = {},
  ): Promise<{ young: number; old: number }> {
    const words = [
      '--max-old-space-size=4096',
      ...flags,
      builtCommand(),
      'node',
      '--load',
      join(folder, 'workload.mjs'),
    ];
    const env = { LOADS: loads.join(), IDLE_START_MS: '10000', ...variables };
    const { stdout, stderr } = await promisify(execFile)(process.execPath, words, {
      env,
      timeout: 60_000,
      killSignal: 'SIGKILL',
    });
    assert.equal(stderr, '');
    const [young = NaN, old = NaN] = stdout.split(',').map(Number);
    return { young, old };
  }

  /** Whether the young and the old generation have grown to the sizes that V8 chooses by itself. */
  async function hasGrown(loads: readonly number[], variables?: Readonly<Record<string, string>>): Promise<object> {
    const { young } = await measure(loads, allYoung, variables);
    const { old } = await measure(loads, atomic, variables);
    return { young: young > 24, old: old >= 190 };
  }

  it('keeps little free memory', async () => {
    assert.deepEqual(await hasGrown([0]), { young: false, old: false });
  });

  it('grows freely while the node is busy', async () => {
    assert.deepEqual(await hasGrown([0, 1]), { young: true, old: true });
  });

  it('does not grow for short spikes, so that it need not be shrunk after them', async () => {
    assert.deepEqual(await hasGrown([0.5]), { young: false, old: false });
  });

  it('grows for short spikes while the node starts', async () => {
    assert.deepEqual(await hasGrown([0.5], { IDLE_START_MS: '0' }), { young: true, old: true });
  });

  it('has a small young generation again after a busy time', async () => {
    const { young } = await measure([1, 0, 0], allYoung);
    assert.ok(young <= 24, `${young} MiB young`);
  });

  it('has the size that the user has set', async () => {
    const { young } = await measure([0], allYoung, { NODE_OPTIONS: '--max_semi_space_size=32' });
    assert.ok(young > 24, `${young} MiB young`);
  });
});
