/**
 * npm runs this before it packs a clone that somebody installs from a git URL: such a clone has no `dist` yet.
 * npm also runs it after `npm ci` and `npm install` in a checkout, where nothing needs `dist`: then it does nothing.
 *
 * This file is plain JavaScript, because `npm ci --omit=dev` runs it as well, without any tool.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, realpathSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';

const checkout = realpathSync(resolve(import.meta.dirname, '..'));
/** The folder where the user typed the command. */
const startedIn = realpathSync(process.env.INIT_CWD ?? checkout);
const isOwnInstall = !relative(checkout, startedIn).startsWith('..');

if (!isOwnInstall && !existsSync(join(checkout, 'dist/index.js'))) {
  execFileSync(process.execPath, ['scripts/build.ts'], { cwd: checkout, stdio: 'inherit' });
}
