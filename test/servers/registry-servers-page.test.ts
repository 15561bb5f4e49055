import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createNode, readRegistryConfig } from '../../src/index.ts';
import { quickJava } from '../../bench/harness/java-flags.ts';
import { findMissingStore, startStore, type StoreServer } from '../../bench/harness/store-servers.ts';
import { readNamedBlock } from '../docs/snippets.ts';
import { drawLabel, type Program, Programs } from '../integration/process-fixture.ts';
import { skipBecause } from './needs.ts';

const page = 'docs/guide/registry-servers.md';

describe('the page about the registry in other servers', () => {
  it('works as written, and the keys migrate to MariaDB and to a voter', async function guide() {
    this.timeout(180_000);
    const missing = findMissingStore('zookeeper') ?? findMissingStore('mysql');
    if (missing !== undefined) skipBecause(this, missing);
    const folder = mkdtempSync(join(tmpdir(), 'scalebus-'));
    const programs = new Programs();
    const servers: StoreServer[] = [];
    const voter = createNode({ name: 'voter', port: 0, seeds: [], logger: false, registry: true });
    const type = (line = ''): Program => {
      const words = line
        .replace(/ +#.*/, '')
        .split(' ')
        .slice(2)
        .map((word) => (word.endsWith('.yaml') ? join(folder, word) : word));
      return programs.runCommand('scalebus', words, {
        SCALEBUS_LABEL: drawLabel(),
        SCALEBUS_LISTEN: '127.0.0.1:0',
      });
    };
    const outputOf = async (program: Program): Promise<string> => {
      assert.equal(await program.exit(), 0, program.errors);
      return program.out;
    };
    try {
      for (const [store, name] of [
        ['zookeeper', 'application.yaml'],
        ['mysql', 'new.yaml'],
      ] as const) {
        servers.push(...(await startStore(store, 1, quickJava)));
        const text = readNamedBlock(page, store);
        writeFileSync(join(folder, name), text.replace(/2181|3306/, String(servers.at(-1)?.port)));
        await untilReady(join(folder, name));
      }
      const [node, put, get] = readNamedBlock(page, 'use').split('\n');
      await type(node).until(/^node /m);
      const copying = type(readNamedBlock(page, 'copy'));
      await copying.until(/keys are equal/);
      await outputOf(type(put));
      assert.equal(await outputOf(type(get)), 'hello\n');
      copying.kill('SIGINT');
      await outputOf(copying);
      await voter.start();
      await outputOf(type(`npx scalebus registry copy --from new.yaml --to ${voter.address}`));
      assert.equal((await voter.registry.get('/config/greeting'))?.value, 'hello');
    } finally {
      await Promise.all([programs.stop(), voter.stop(), ...servers.map((server) => server.remove())]);
      rmSync(folder, { recursive: true });
    }
  });
});

async function untilReady(file: string): Promise<void> {
  const registry = { ...(await readRegistryConfig(file)), onUnreachable: 'fail', timeoutMs: 60_000 } as const;
  const node = createNode({ name: 'probe', port: 0, seeds: [], logger: false, registry });
  await node.start();
  await node.stop();
}
