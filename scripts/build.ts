/** Emits the package to dist/: declarations file by file, bundled JavaScript, and a command that can be executed. */
import { execFileSync } from 'node:child_process';
import { chmodSync, rmSync } from 'node:fs';
import { writeCommonjsTypes } from './commonjs-types.js';

rmSync('dist', { recursive: true, force: true });
execFileSync(process.execPath, ['node_modules/typescript-native/bin/tsc', '-p', 'tsconfig.build.json'], {
  stdio: 'inherit',
});
writeCommonjsTypes([
  'dist/index',
  'dist/testing/index',
  'dist/clients/browser/index',
  'dist/clients/nestjs/index',
  'dist/clients/nestjs/microservices',
]);
execFileSync(process.execPath, ['--import', 'tsx', 'scripts/bundle.ts', 'dist'], { stdio: 'inherit' });
chmodSync('dist/cli/main.js', 0o755);
