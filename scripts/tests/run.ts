/** `npm run test:set -- SET [FLAGS OF MOCHA]` runs one set of tests. The fast ones run on all cores. */
import { spawnSync } from 'node:child_process';
import { mochaCommand } from './mocha-command.js';
import { filesOfSet, testSets } from './sets.js';

const [name, ...flags] = process.argv.slice(2);
const set = testSets.find((one) => one === name);
if (set === undefined) throw new Error(`give one of these sets: ${testSets.join(', ')}`);

const [program = '', ...words] = mochaCommand(set, filesOfSet(set), flags);
process.exitCode = spawnSync(program, words, { stdio: 'inherit' }).status ?? 1;
