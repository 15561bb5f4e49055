/**
 * `node --import ./scripts/typescript.js FILE.ts` runs TypeScript of this checkout. Tests and simulations use it instead of tsx, which
 * adds a call to each closure and compiles test files to CommonJS: that makes them much slower, and loads some modules twice.
 */
import { createRequire, registerHooks } from 'node:module';
import { pathToFileURL } from 'node:url';
import { load, resolve } from './typescript-hooks.js';

process.setSourceMapsEnabled(true);
registerHooks({ resolve, load });

// Mocha loads a test file by `require()`, and awaits what it gets.
// oxlint-disable-next-line typescript/no-deprecated -- No other hook can make `require()` return the promise of an import.
createRequire(import.meta.url).extensions['.ts'] = (module, path) => {
  module.exports = import(pathToFileURL(path).href);
};
