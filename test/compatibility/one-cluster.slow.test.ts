/** Nodes of 2ec91f2 and of this tree in one cluster. */
import assert from 'node:assert/strict';
import { cpSync, readdirSync } from 'node:fs';
import { join, relative } from 'node:path';
import { findAllBlocks } from '../docs/snippets.ts';
import { drawLabel, rootFolder } from '../integration/process-fixture.ts';
import { installedFolder, installTimeoutMs, UserFolder } from '../package/user-folder.ts';
import { copyRelease, needRelease } from './old-release.ts';

const member = join(import.meta.dirname, 'member.js');

describe('2ec91f2 and the current version', function compatibility() {
  this.timeout(installTimeoutMs);
  let old: UserFolder;
  let today: UserFolder;
  const made: UserFolder[] = [];

  before(async function build() {
    needRelease(this, '2ec91f2');
    old = new UserFolder();
    made.push(old);
    copyRelease('2ec91f2', old.path);
    today = await installedFolder();
  });
  afterEach(async () => {
    await old.stop();
    await today.stop();
  });
  after(() => {
    for (const folder of made) folder.remove();
  });

  it('form one cluster: events, calls, groups and devices cross it both ways', async () => {
    const label = drawLabel();
    for (const folder of [old, today]) cpSync(member, join(folder.path, 'member.mjs'));
    const running = [
      old.start(`node member.mjs old today ${label}`),
      today.start(`node member.mjs today old ${label}`),
    ];
    for (const [index, program] of running.entries()) {
      const [name, other] = index === 0 ? ['old', 'today'] : ['today', 'old'];
      const [line] = await program.until(/^\{.*\}$/m, 0, 60_000);
      const { groupShares, ...results } = JSON.parse(line) as { readonly groupShares: readonly [number, number] };
      assert.deepEqual(results, {
        numbers: [1, 2, 3],
        greeting: `${other} greets ${name}`,
        event: { from: other, bytes: { 0: 1, 1: 2 } },
        command: { on: true, by: other },
        report: { light: other },
      });
      assert.equal(groupShares[0] + groupShares[1], 20);
      assert.ok(Math.min(...groupShares) > 0, `one member got all: ${groupShares.join()}`);
    }
    for (const program of running) assert.equal(await program.exit(), 0, program.errors);
  });

  it('assign keys only to current nodes, while the old node carries events and calls', async () => {
    const label = drawLabel();
    for (const folder of [old, today]) {
      cpSync(join(import.meta.dirname, 'key-owner.js'), join(folder.path, 'key-owner.mjs'));
    }
    old.start(`node key-owner.mjs old ${label}`);
    const [line] = await today.start(`node key-owner.mjs today ${label}`).until(/^\{.*\}$/m, 0, 60_000);
    assert.deepEqual(JSON.parse(line), {
      ranked: ['later', 'today'],
      counted: 3,
      owned: 64,
      answer: 'hello',
      confirmed: ['old'],
    });
  });

  it('accept the same TypeScript', async () => {
    const documents = readdirSync(join(old.path, 'docs'), { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.md'))
      .map((name) => join(old.path, 'docs', name));
    const blocks = documents
      .flatMap((path) => findAllBlocks(relative(rootFolder, path)))
      .filter(({ info }) => /^ts\b/.test(info));
    assert.ok(blocks.length > 30);
    for (const [index, { text }] of blocks.entries()) today.write(`old/example-${index}.ts`, text);
    today.write('old/package.json', '{ "type": "module" }');
    // A library that an example names, and that is not installed.
    today.write('old/guests.d.ts', "declare module 'prom-client';");
    const compiler = join(rootFolder, 'node_modules/typescript-native/bin/tsc');
    const options = '--ignoreConfig --noEmit --strict --target es2023 --module nodenext --types node --skipLibCheck';
    await today.type(`node ${compiler} ${options} old/*.ts`);
  });
});
