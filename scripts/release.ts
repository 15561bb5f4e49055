/** `npm run release -- --image NAME [--publish]`: releases the package and the image of this commit. Without `--publish` it only prints the steps. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { parseArgs } from 'node:util';

const { values } = parseArgs({ options: { image: { type: 'string' }, publish: { type: 'boolean' } } });
const { version } = JSON.parse(readFileSync('package.json', 'utf8')) as { version: string };
const image = `${values.image}:${version}`;
const git = (...words: readonly string[]): string => execFileSync('git', words, { encoding: 'utf8' });

const faults = [
  values.image === undefined && 'give --image with the name of the image in your registry',
  git('status', '--porcelain') !== '' && 'commit your changes',
  git('tag', '--list', `v${version}`) !== '' && `${version} is released: raise the version`,
  !readFileSync('CHANGELOG.md', 'utf8').includes(`## ${version}`) && `add a section ${version} to CHANGELOG.md`,
].filter((fault) => fault !== false);

/** A version on npm cannot be taken back, so everything that can fail comes before it. */
const steps = [
  ['npm', 'whoami'],
  ['npm', 'ci'],
  ['npm', 'run', 'all'],
  ['docker', 'build', '--file', 'deploy/Dockerfile', '--tag', image, '.'],
  ['docker', 'run', '--rm', image, 'doctor'],
  ['docker', 'push', image],
  ['npm', 'publish', '--tag', version.includes('-') ? 'next' : 'latest'],
  ['git', 'tag', `v${version}`],
] as const;

for (const fault of faults) console.error(fault);
if (faults.length > 0) process.exit(1);
for (const [program, ...words] of steps) {
  console.log(program, ...words);
  if (values.publish === true) execFileSync(program, words, { stdio: 'inherit' });
}
