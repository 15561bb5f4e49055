import { availableParallelism } from 'node:os';
import { basename, dirname } from 'node:path/posix';
import { simulationFlags, thriftyFlags } from './engine-flags.ts';
import { isParallel, slowMarker, type TestSet } from './sets.ts';

/** Each worker loads the source once more, so more of them save nothing. */
const workersMax = 8;

/**
 * The program and its arguments that run those tests of the files that belong to a set.
 *
 * @param flags - Further flags of Mocha. With `--grep` or `--fgrep`, these choose the tests of the files.
 */
export function mochaCommand(set: TestSet, files: readonly string[], flags: readonly string[] = []): string[] {
  const words = [process.execPath, 'node_modules/mocha/bin/mocha.js'];
  const hasFilter = flags.some((flag) => /^(?:-g|-f|--f?grep)\b/.test(flag));
  if (isParallel(set) && !hasFilter) words.push('--fgrep', slowMarker, '--invert');
  if (set === 'slow' && !hasFilter) words.push('--fgrep', slowMarker);
  const isMostlySimulated = isParallel(set) || set === 'slow';
  if (isMostlySimulated) words.push('--require', './scripts/tests/usual-speed.ts');
  words.push(...(isMostlySimulated ? simulationFlags : thriftyFlags).map((flag) => `--node-option=${flag}`));
  const workers = isParallel(set) ? Math.min(availableParallelism(), workersMax, files.length) : 1;
  if (workers > 1) words.push('--parallel', '--jobs', String(workers));
  return [...words, ...filesToPatterns(files), ...flags];
}

/** One pattern for each folder. The plain paths are longer than the 32,767 characters of a command line on Windows. */
function filesToPatterns(files: readonly string[]): string[] {
  const folders = new Map<string, string[]>();
  for (const file of files) folders.set(dirname(file), [...(folders.get(dirname(file)) ?? []), basename(file)]);
  return Array.from(folders, ([folder, names]) => `${folder}/@(${names.join('|')})`);
}
