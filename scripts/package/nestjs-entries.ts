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
const copiedHelpers = /\/(bounded-queue|async-context|text|waiting|every|clock)\.ts$/;

function usePublicEntry(bundler: PluginBuild): void {
  bundler.onResolve({ filter: /^\.\.\// }, ({ path }) =>
    copiedHelpers.test(path) ? undefined : { path: 'scalebus', external: true },
  );
}
