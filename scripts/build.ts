/** Emits the package to dist/: the declarations that users can reach, bundled JavaScript, and a command that can be executed. */
import { execFileSync } from 'node:child_process';
import { chmodSync, rmSync } from 'node:fs';
import { copyDeclarations } from './declarations.js';

const entries = [
  'index',
  'testing/index',
  'clients/browser/index',
  'clients/nestjs/index',
  'clients/nestjs/microservices',
];
const allDeclarations = 'dist/all';
const compiler = ['node_modules/typescript-native/bin/tsc', '-p', 'tsconfig.build.json', '--outDir', allDeclarations];

rmSync('dist', { recursive: true, force: true });
execFileSync(process.execPath, compiler, { stdio: 'inherit' });
copyDeclarations(entries, allDeclarations, 'dist');
rmSync(allDeclarations, { recursive: true });
execFileSync(process.execPath, ['--import', 'tsx', 'scripts/bundle.ts', 'dist'], { stdio: 'inherit' });
chmodSync('dist/cli/main.js', 0o755);
