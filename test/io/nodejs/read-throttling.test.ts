import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { readThrottling } from '../../../src/io/nodejs/read-throttling.ts';

const v1Stat = (periods: number, throttled: number): string =>
  `nr_periods ${periods}\nnr_throttled ${throttled}\nthrottled_time 0\nnr_bursts 0\nburst_time 0\n`;
const v2Usage = 'usage_usec 900\nuser_usec 600\nsystem_usec 300\n';

describe('the throttling of a cgroup', () => {
  let root: string;

  beforeEach(() => {
    root = mkdtempSync(join(tmpdir(), 'scalebus-cgroup-'));
  });
  afterEach(() => rmSync(root, { recursive: true }));

  function read(groups: string, texts: Readonly<Record<string, string>>): ReturnType<typeof readThrottling> {
    const files = Object.entries(texts).map(([path, text]) => [`sys/fs/cgroup/${path}`, text] as const);
    for (const [path, text] of [['proc/self/cgroup', groups] as const, ...files]) {
      mkdirSync(dirname(join(root, path)), { recursive: true });
      writeFileSync(join(root, path), text);
    }
    return readThrottling(root);
  }

  it('is that of the nearest parent with a limit in version 2', () => {
    const files = {
      'pod/node/cpu.stat': v2Usage,
      'pod/cpu.stat': `${v2Usage}nr_periods 50\nnr_throttled 40\nthrottled_usec 7\n`,
      'pod/cpu.max': '20000 100000\n',
    };
    assert.deepEqual(read('0::/pod/node\n', files), { periods: 50, throttledPeriods: 40, limitCores: 0.2 });
    assert.equal(read('0::/pod/node\n', { 'pod/cpu.max': 'max 100000\n' })?.limitCores, Infinity);
  });

  it('is found in a container of version 1, which sees the path on its host', () => {
    const groups = '3:cpuset:/other\n2:cpu,cpuacct:/docker/1f\n0::/\n';
    const files = {
      'cpu/cpu.stat': v1Stat(9, 3),
      'cpu/cpu.cfs_quota_us': '150000\n',
      'cpu/cpu.cfs_period_us': '100000\n',
    };
    assert.deepEqual(read(groups, files), { periods: 9, throttledPeriods: 3, limitCores: 1.5 });
    assert.equal(read(groups, { 'cpu/cpu.cfs_quota_us': '-1\n' })?.limitCores, Infinity);
  });

  it('is unknown without cgroups, and without a limit', () => {
    assert.equal(readThrottling(root), undefined);
    assert.equal(read('2:cpuacct:/\n1:cpu:/\n0::/\n', { 'cpu/cpu.stat': v1Stat(0, 0) }), undefined);
  });
});
