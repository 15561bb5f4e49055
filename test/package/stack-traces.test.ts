/** A handler throws in a program that has installed the package. Each frame of the stack in the default log must open the code that made the call. */
import assert from 'node:assert/strict';
import { readFileSync, realpathSync } from 'node:fs';
import { join } from 'node:path';
import { drawLabel } from '../integration/process-fixture.ts';
import { installedFolder, installTimeoutMs, type UserFolder } from './user-folder.ts';

const program = (load: string): string => `
Error.stackTraceLimit = 50;
async function main() {
  const { call, createNode, defineService } = ${load};
  const node = createNode({ label: '${drawLabel()}', port: 0, seeds: [] });
  await node.start();
  const shop = defineService('shop', { version: '1.0.0', methods: { order: call() } });
  node.rpc.register(shop, { order() { throw new Error('sold out'); } });
  await node.rpc.client(shop).order(1).catch((error) => console.log(error.code));
  await node.stop();
}
main();
`;

interface Frame {
  /** The path inside the package. */
  readonly path: string;
  /** The lines of the file, up to that of the frame. */
  readonly lines: readonly string[];
}

describe('the stack trace of a handler that throws', function stacks() {
  this.timeout(installTimeoutMs);
  let folder: UserFolder;

  before(async () => {
    folder = await installedFolder();
  });

  async function readFrames(load: string): Promise<Frame[]> {
    folder.write('throws.cjs', program(load));
    const stack = await folder.type('node throws.cjs 2>&1');
    assert.match(stack, /service=shop {2}method=order.*\s+Error: sold out\s+at .*order .*throws\.cjs:\d+/);
    const installed = realpathSync(join(folder.path, 'node_modules/scalebus'));
    const frames = Array.from(
      stack.matchAll(/node_modules\/scalebus\/(\S+):(\d+):(\d+)/g),
      ([, path = '', line, column]) => {
        const lines = readFileSync(join(installed, path), 'utf8').split('\n').slice(0, Number(line));
        // For a private method, V8 gives the column after the name. esbuild may add a number to a name.
        const word = new RegExp(`^.{0,${Number(column) - 1}}(?<![\\w#])(#?[a-z]+)\\d*\\(`, 'i').exec(
          lines.at(-1) ?? '',
        );
        assert.ok(word !== null && word[0].length >= Number(column), `no call at ${path}:${line}:${column}`);
        return { path, lines };
      },
    );
    assert.ok(frames.length >= 3, stack);
    return frames;
  }

  for (const [format, load] of [
    ['import', "await import('scalebus')"],
    ['require', "require('scalebus')"],
  ] as const) {
    it(`points to formatted JavaScript after ${format}, below the name of its source file`, async () => {
      for (const { path, lines } of await readFrames(load)) {
        assert.match(path, /^dist\/chunks\/[a-z][a-z\d.-]+\.cjs$/);
        assert.match(lines.at(-1) ?? '', /^ {2,}\S.{0,200}$/);
        assert.ok(
          lines.some((line) => line.startsWith('// src/')),
          path,
        );
      }
    });
  }
});
