/** `npm run test:set -- SET [FLAGS OF MOCHA]` runs one set of tests, or several: `servers,downloads`. The fast ones run on all cores. */
import { spawnSync } from 'node:child_process';
import { mochaCommand } from './mocha-command.ts';
import { filesOfSet, testSets } from './sets.ts';

const [names = '', ...flags] = process.argv.slice(2);
const sets = names.split(',').map((name) => {
  const set = testSets.find((one) => one === name);
  if (set === undefined) throw new Error(`give one of these sets: ${testSets.join(', ')}`);
  return set;
});

for (const set of sets) {
  const [program = '', ...words] = mochaCommand(set, filesOfSet(set), flags);
  const status = spawnSync(program, words, { stdio: 'inherit' }).status ?? 1;
  if (status !== 0) process.exitCode = status;
}
