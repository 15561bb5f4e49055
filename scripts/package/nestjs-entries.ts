import { resolve } from 'node:path';
import type { BuildOptions, PluginBuild } from 'esbuild';

/**
 * How the NestJS entries are bundled. They import the package by its name, so the other entries never mention NestJS,
 * which most users do not have.
 */
export const nestjsEntries = {
  entryPoints: ['src/clients/nestjs/index.ts', 'src/clients/nestjs/microservices.ts'],
  packages: 'external',
  plugins: [{ name: 'public', setup: usePublicEntry }],
  platform: 'node',
  target: 'node26',
} satisfies BuildOptions;

/**
 * The helpers that the package does not export, and that are therefore copied into these entries. They must not have
 * state that is shared with a node, or classes that it tests with `instanceof`.
 */
const copiedHelpers =
  /\/config\/|\/(address|async-context|bounded-queue|clock|data|every|limits|listeners|option-checks|text|waiting)\.ts$/;

function usePublicEntry(bundler: PluginBuild): void {
  // The functions of `errors.ts` are copied, but its class must be that of the package.
  bundler.onResolve({ filter: /\/errors\.ts$/, namespace: 'file' }, () => ({ path: 'errors', namespace: 'public' }));
  bundler.onLoad({ filter: /^errors$/, namespace: 'public' }, () => ({
    contents: "export * from './errors.ts'; export { ClusterError } from 'scalebus';",
    resolveDir: resolve(import.meta.dirname, '../../src/base'),
  }));
  bundler.onResolve({ filter: /^\.\.\// }, ({ path }) =>
    copiedHelpers.test(path) ? undefined : { path: 'scalebus', external: true },
  );
}
