/** Emits the package to dist/: the declarations that users can reach, bundled JavaScript, and a command that can be executed. */
import { appendFileSync, chmodSync, cpSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { writeDeclarations } from './declarations.ts';
import { bundleOnce } from './package/bundle-once.ts';
import { findCommit } from './package/find-commit.ts';

rmSync('dist', { recursive: true, force: true });
await writeDeclarations('dist');
cpSync(join(bundleOnce(), 'dist'), 'dist', { recursive: true });
chmodSync('dist/cli/main.js', 0o755);
const commit = findCommit('.', process.env);
if (commit !== undefined) appendFileSync('dist/chunks/loader.cjs', `exports.buildCommit = "${commit}";\n`);
