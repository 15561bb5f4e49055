import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { benches } from '../../bench/catalogue.ts';
import { goals } from '../../bench/goals.ts';
import { rootDir } from '../../bench/harness/paths.ts';
import { makeReport } from '../../bench/harness/report.ts';
import { type BenchOptions, parseOptions } from '../../bench/options.ts';
import { others } from '../../bench/others.ts';
import { profilingTools } from '../../bench/profiling-tools.ts';
import { chooseSuites, suites } from '../../bench/suites.ts';

const names = ['all', ...[...benches, ...others].map(({ name }) => name)];

describe('the profiling tools', () => {
  it('have no goals on the page', () => {
    assert.deepEqual(
      goals.filter(({ bench }) => profilingTools.includes(bench)),
      [],
    );
  });

  it('are listed separately by --list', () => {
    const args = ['bench/main.ts', '--list'];
    const { stdout } = spawnSync(process.execPath, args, { cwd: rootDir, encoding: 'utf8' });
    const [benchmarks = '', tools = ''] = stdout.split('\n\n');
    assertApart(findAll(benchmarks, /^ *([\w-]+) {2}/gm), findAll(tools, /^ *([\w-]+) {2}/gm));
  });

  it('are listed separately by --help, and after an unknown name', () => {
    for (const word of ['--help', 'unknown']) {
      const parsed = parseOptions([word], names);
      assert.equal(parsed.kind, 'text');
      const [, benchmarks = '', tools = ''] = /(all,[^;]+);\s+profiling\s+tools:([^(]+)/.exec(parsed.text) ?? [];
      assertApart(findAll(benchmarks, /([\w-]+)/g), findAll(tools, /([\w-]+)/g));
    }
  });

  it('have a table of their own in the overview', () => {
    const files = makeReport({ lines: [], benches: suites, entries: [], versions: {} });
    const overview = files.find(({ path }) => path === 'README.md')?.text ?? '';
    const [benchmarks = '', tools = ''] = overview.split('## Profiling tools');
    assertApart(findAll(benchmarks, /^\| `([\w-]+)`/gm), findAll(tools, /^\| `([\w-]+)`/gm));
  });

  it('can still be run by name, with --suites, and as part of all', () => {
    const choose = (...args: string[]): string[] => chooseSuites(parse(args)).map(({ name }) => name);
    for (const name of profilingTools) {
      assert.equal(parse([name]).bench, name);
      assert.deepEqual(choose('all', '--suites', name), [name]);
      assert.ok(choose('all').includes(name), name);
    }
  });
});

function parse(args: readonly string[]): BenchOptions {
  const parsed = parseOptions(args, names);
  assert.equal(parsed.kind, 'run');
  return parsed.options;
}

function findAll(text: string, pattern: RegExp): string[] {
  return Array.from(text.matchAll(pattern), ([, name = '']) => name);
}

function assertApart(benchmarks: readonly string[], tools: readonly string[]): void {
  assert.ok(benchmarks.includes('rpc'));
  assert.ok(!benchmarks.some((name) => profilingTools.includes(name)));
  assert.deepEqual(tools.toSorted(), profilingTools.toSorted());
}
