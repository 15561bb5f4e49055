/** Node.js removes types, but cannot run decorators. So the few test files that use those of NestJS are compiled when they are loaded. */
import { readFileSync } from 'node:fs';
import { createRequire, registerHooks } from 'node:module';
import type * as Esbuild from 'esbuild';

const decorated = /\/test\/(?:clients\/nestjs\/[\w.-]+|node\/deployed-program)\.ts$/;

registerHooks({
  load(url, context, nextLoad) {
    if (!decorated.test(url)) return nextLoad(url, context);
    const { transformSync } = createRequire(import.meta.url)('esbuild') as typeof Esbuild;
    const { code } = transformSync(readFileSync(new URL(url), 'utf8'), {
      loader: 'ts',
      tsconfigRaw: { compilerOptions: { experimentalDecorators: true, verbatimModuleSyntax: true } },
    });
    return { format: 'module', source: code, shortCircuit: true };
  },
});
