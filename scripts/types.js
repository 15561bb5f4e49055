/** `npm run types` checks all TypeScript projects. After the first run, it checks only the files that a change can affect. */
import { spawnSync } from 'node:child_process';

const projects = { main: 'tsconfig.json', web: 'web/tsconfig.json', pure: 'tsconfig.pure.json' };

for (const [name, project] of Object.entries(projects)) {
  // With several threads, each of them would infer the same types again.
  const flags = ['--singleThreaded', '--incremental', '--tsBuildInfoFile', `.types/${name}.tsbuildinfo`];
  const compiler = ['node_modules/typescript-native/bin/tsc', '--project', project, ...flags];
  if (spawnSync(process.execPath, compiler, { stdio: 'inherit' }).status !== 0) process.exitCode = 1;
}
