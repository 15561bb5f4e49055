import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { randomUUID } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { z } from 'zod';
import { call, type ClusterNode, createConsole, createNode, defineService } from '../../../src/index.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { eventually } from '../../integration/process-fixture.ts';
import { joinTimeoutMs } from '../../patient-join.ts';
import { createProgram } from '../../../src/cli/commands.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';

/** The password of the account `billing`. */
export const password = 'a long password';

const shop = defineService('shop', {
  version: '1.0.0',
  methods: { price: call({ input: z.object({ item: z.string() }), output: z.object({ cents: z.int() }) }) },
});

/** The cluster for the guide to other languages. Clients connect to `front`, and `back` has the service. */
export interface ShopCluster {
  readonly front: ClusterNode;
  readonly back: ClusterNode;
  readonly token: string;
  /** Saves an example of the guide with the ports of this cluster, and returns its path. */
  save(name: string, edit?: (text: string) => string): string;
  /** Runs a program in the folder, with the token. */
  run(program: string, ...args: readonly string[]): Promise<{ stdout: string; stderr: string }>;
  stop(): Promise<void>;
}

/** Starts both nodes, and makes the token. */
export async function startShop(): Promise<ShopCluster> {
  const folder = mkdtempSync(join(tmpdir(), 'scalebus-languages-'));
  const rights = { call: ['*'], follow: ['*'], manage: ['*'] };
  const common = { port: 0, label: randomUUID(), accounts: { billing: { password, ...rights } } };
  const back = createNode({ ...common, name: 'back', seeds: [], registry: true, data: join(folder, 'data') });
  await back.start();
  back.rpc.register(shop, { price: () => ({ cents: 350 }) });
  await back.streams.define('orders', {});
  await back.jobs.define('invoice', {}, () => undefined);
  const front = createNode({ ...common, name: 'front', seeds: [back.address], joinTimeoutMs, rsocketAccounts: true });
  await front.start();
  await front.rpc.whenAvailable(shop);
  await eventually('front reaches the registry', async () => {
    const [read] = await Promise.allSettled([front.registry.get('/ready')]);
    return read.status === 'fulfilled';
  });
  const server = createConsole(front, { listen: '127.0.0.1:0' });
  await server.start();
  const token = await createToken(server.url, readNamedBlock('docs/guide/languages.md', 'token'));
  const toPort = (usual: string): string => new URL(usual === '7780' ? server.url : `tcp://${front.address}`).port;
  return {
    front,
    back,
    token,
    save: (name, edit = (text) => text) => {
      const text = readNamedBlock('docs/guide/languages.md', name).replaceAll(/\b77[08]0\b/g, toPort);
      writeFileSync(join(folder, name), edit(text));
      return join(folder, name);
    },
    run: (program, ...args) => {
      const env = { ...process.env, SCALEBUS_TOKEN: token, no_proxy: '127.0.0.1' };
      return promisify(execFile)(program, args, { cwd: folder, env, timeout: 600_000 });
    },
    stop: async () => {
      for (const part of [server, front, back]) await part.stop();
      rmSync(folder, { recursive: true });
    },
  };
}

/** Logs in, and runs the command of the guide. */
export async function createToken(url: string, command: string): Promise<string> {
  const answer = await fetch(`${url}api/tokens/create`, {
    method: 'POST',
    headers: { 'content-type': 'application/json', authorization: `Basic ${btoa(`billing:${password}`)}` },
    body: JSON.stringify({ label: 'login' }),
  });
  assert.equal(answer.status, 200);
  const { token } = z.object({ token: z.string() }).parse(await answer.json());
  const terminal = new KeptTerminal();
  Object.assign(terminal.env, { SCALEBUS_TOKEN: token, SCALEBUS_NODE: url });
  const words = command.split(' ').slice(2);
  assert.equal(await createProgram(terminal).run(words), 0, terminal.notes.join());
  return terminal.lines[0] ?? '';
}
