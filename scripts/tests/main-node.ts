import { spawnSync } from 'node:child_process';
import { delimiter, dirname } from 'node:path';

/**
 * Node.js 24 is the main platform of the tests. If `NODE_24` names its program and another version runs, this starts the
 * script again with that program, and ends the process with its exit code.
 */
export function moveToMainNode(): void {
  const program = process.env['NODE_24'] ?? '';
  const [major] = process.versions.node.split('.');
  if (program === '' || major === '24') return;
  if (process.env['SCALEBUS_MOVED'] !== undefined) throw new Error(`NODE_24 names Node.js ${major}: ${program}`);
  const { status, error } = spawnSync(program, [...process.execArgv, ...process.argv.slice(1)], {
    stdio: 'inherit',
    env: {
      // The tests of other versions find the one that has started the script.
      [`NODE_${major}`]: process.execPath,
      ...process.env,
      SCALEBUS_MOVED: '1',
      PATH: `${dirname(program)}${delimiter}${process.env['PATH']}`,
    },
  });
  if (error !== undefined) throw new Error(`NODE_24 must name the program of Node.js 24: ${error.message}`);
  process.exit(status ?? 1);
}
