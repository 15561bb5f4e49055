import assert from 'node:assert/strict';
import { pruneDeclarations } from '../../scripts/package/prune-declarations.ts';

describe('the pruning of declarations', () => {
  it('keeps what is reachable from a public export, with its comments, and nothing else', () => {
    const files: Record<string, string> = {
      index: "export { open as start } from './a/open.ts';",
      'a/open': [
        "import type { Other, Port as Door } from '../port.ts';",
        "import type { Inner } from './inner.ts';",
        'declare const mark: unique symbol;',
        '/** Opens. */',
        "export declare function open(Inner: Door): { [mark]: import('../port.ts').Kinds.Tcp };",
        'export declare function open(): void;',
        'export declare function close(inner: Inner, other: Other): void;',
      ].join('\n'),
      port: 'export type Port = number;\nexport type Other = string;\nexport declare enum Kinds { Tcp }',
    };
    const pruned = pruneDeclarations(['index'], (path) => files[path] ?? assert.fail(`${path} is not needed`));
    assert.deepEqual(Object.fromEntries(pruned), {
      index: `${files['index']}\nexport {};\n`,
      'a/open': [
        "import type { Port as Door } from '../port.ts';",
        ...(files['a/open']?.split('\n').slice(2, -1) ?? []),
        'export {};\n',
      ].join('\n'),
      port: 'export type Port = number;\nexport declare enum Kinds { Tcp }\nexport {};\n',
    });
  });

  it('rejects an import whose names it cannot resolve', () => {
    assert.throws(() => pruneDeclarations(['index'], () => "export * from './a.ts';"), /give names in braces/);
  });
});
