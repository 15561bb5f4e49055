/**
 * `node --import ./scripts/typescript.js FILE.ts` runs TypeScript of this checkout. Tests and simulations use it instead of tsx, which
 * adds a call to each closure and compiles test files to CommonJS: that makes them much slower, and loads some modules twice.
 */
import modules, { createRequire } from 'node:module';
import { pathToFileURL } from 'node:url';

process.setSourceMapsEnabled(true);
if (Number.parseInt(process.versions.node, 10) >= 24) {
  // Hooks on this thread save two messages for each import.
  const { resolve, loadNow } = await import('./typescript-hooks.js');
  modules.registerHooks({ resolve, load: loadNow });
} else modules.register('./typescript-hooks.js', import.meta.url);

// Mocha loads a test file by `require()`, and awaits what it gets.
// oxlint-disable-next-line typescript/no-deprecated -- Node.js 20 has no other hook for `require()`.
createRequire(import.meta.url).extensions['.ts'] = (module, path) => {
  module.exports = import(pathToFileURL(path).href);
};
