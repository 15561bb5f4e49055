import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { cpSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { promisify } from 'node:util';
import { createProgram } from '../../../src/cli/commands.ts';
import { readField } from '../../../src/base/errors.ts';
import { filesRef } from '../../../src/features/files/files-ref.ts';
import { hostOf } from '../../../src/host/host-of.ts';
import { type ClusterNode, createNode } from '../../../src/index.ts';
import { KeptTerminal } from '../../cli/cli-fixture.ts';
import { readNamedBlock } from '../../docs/snippets.ts';
import { hashAll, hashOf, makeBytes, mebibyte } from '../../features/files/file-fixture.ts';
import { pem } from '../access/site.ts';
import { type Client, Consoles, key } from '../console/console-fixture.ts';
import { eventually } from '../process-fixture.ts';
import { dataKey } from '../../fixtures/data-key.ts';

const bytes = makeBytes(2 * mebibyte + 9);
const sha256 = hashOf(bytes);
const accounts = [
  { kind: 'tenant', name: 'acme', fileMax: '3MiB' },
  { kind: 'tenant', name: 'zeta' },
  ...['acme', 'zeta'].map((tenant) => ({ kind: 'account', name: 'admin', tenant, password: key, manage: ['files'] })),
  { kind: 'account', name: 'writer', password: key, manage: ['files'], view: ['audit'] },
  { kind: 'account', name: 'reader', password: key, view: ['files'] },
  { kind: 'account', name: 'keeper', password: key, manage: ['streams', 'registry'], follow: ['*'] },
];

describe('the guide to files', function guide() {
  this.timeout(120_000);
  const consoles = new Consoles();
  let node: ClusterNode;
  let client: Client;
  let folder: string;
  after(() => consoles.stop());

  /** Runs a command with the cluster port, or with a token, and gives all that it prints. */
  async function type(line: string, token?: string, terminal = new KeptTerminal()): Promise<string> {
    Object.assign(
      terminal.env,
      token ? { SCALEBUS_TOKEN: token, SCALEBUS_NODE: client.url } : { SCALEBUS_NODE: node.address },
    );
    await createProgram(terminal).run([...line.replaceAll('./', `${folder}/`).split(' '), '--timeout', '60000']);
    return [...terminal.lines, ...terminal.notes].join('\n');
  }

  async function createToken(user: string): Promise<string> {
    return (await client.as(user).json<{ token: string }>('tokens/create', { label: 'test', password: key })).token;
  }

  before(async () => {
    folder = consoles.folder();
    writeFileSync(join(folder, 'boiler-1.2.bin'), bytes);
    const options = { registry: true, data: consoles.folder(), files: { listen: '127.0.0.1:0' } };
    ({ node, client } = await consoles.start(options, { accounts: true }));
    await node.resources.apply([
      { file: 'all.yaml', text: accounts.map((one) => JSON.stringify(one)).join('\n---\n') },
    ]);
    await eventually('the accounts count', () => node.parts.access.accounts.size === 5);
  });

  for (const user of [undefined, 'writer', 'admin@acme']) {
    it(`runs its commands with ${user ?? 'the key of the cluster'}`, async () => {
      const token = user && (await createToken(user));
      const block = readNamedBlock('docs/guide/files.md', 'commands');
      const [put = '', ls = '', got = '', sign = '', rm = ''] =
        block.match(/(?<=^npx scalebus )file.*?(?= +#|$)/gm) ?? [];
      assert.match(await type(put, token), new RegExp(`^boiler/1.2.bin +${bytes.length} bytes.*${sha256}$`));
      assert.match(await type(ls, token), /^boiler\/1.2.bin .*$/);
      assert.match(await type(got, token), /^wrote/);
      assert.equal(hashOf(readFileSync(join(folder, 'copy.bin'))), sha256);
      const [url = ''] = (await type(sign, token)).split('\n');
      assert.match(url, /^http:\/\/127.0.0.1:\d+\/[\w-]{32}\/1.2.bin$/);
      assert.equal(hashOf(new Uint8Array(await (await fetch(url)).arrayBuffer())), sha256);
      assert.match(await type(rm, token), /^removed/);
      assert.equal((await fetch(url)).status, 404);
      assert.match(await type(rm, token), /not-found/);
    });
  }

  it('runs its script', async () => {
    const env = { SCALEBUS_NODE: client.url, SCALEBUS_TOKEN: await createToken('writer') };
    const words = ['examples/files/put-file.mjs', join(folder, 'boiler-1.2.bin'), 'boiler/1.2.bin'];
    await promisify(execFile)(process.execPath, words, { env });
    assert.equal(await hashAll(node.files.get('boiler/1.2.bin')), sha256);
    const { base64 } = await client
      .as('reader')
      .json<{ base64: string }>('files/read?name=boiler/1.2.bin&offset=3&length=4');
    assert.deepEqual([...Buffer.from(base64, 'base64')], [...bytes.subarray(3, 7)]);
    assert.match(await client.as('writer').text('audit'), /files\/finish.{0,40}boiler\/1.2.bin/);
  });

  it('enforces permissions, tenants and their quota', async () => {
    const [acme, zeta] = [await createToken('admin@acme'), await createToken('admin@zeta')];
    await type('file put ./boiler-1.2.bin own --resume', acme);
    assert.match(
      await type('file put ./boiler-1.2.bin more', acme),
      /too-large.* file more does not fit, because this tenant/,
    );
    assert.match(await type('file ls', zeta), /there is no such file/);
    for (const line of ['get own ./x', 'sign own', 'rm own', 'rm tenant--acme.own']) {
      assert.match(await type(`file ${line}`, zeta), /not-found/);
    }
    assert.match(await type('stream ls', acme), /unauthorized/);
    const reader = await createToken('reader');
    assert.match(await type('file ls tenant', reader), /^tenant--acme.own /);
    for (const line of ['put ./boiler-1.2.bin', 'sign tenant--acme.own', 'rm tenant--acme.own']) {
      assert.match(await type(`file ${line}`, reader), /unauthorized/);
    }
  });

  it('gives no access to files through permissions for streams or the registry', async () => {
    await node.files.put('closed', bytes.subarray(0, 10));
    const stream = (await node.streams.list()).find(({ name }) => name.startsWith('scalebus-file.'))?.name ?? '';
    const [keeper, token] = [client.as('keeper'), await createToken('keeper')];
    const path = '/scalebus-files/stored/closed';
    const requests = [
      [`streams/${stream}/events`, undefined],
      ['streams/mine/define', { definition: { sources: [{ stream }] } }],
      ['streams/scalebus-file-of-hub.1/define', { definition: {} }],
      [`streams/${stream}/append`, { value: 1 }],
      [`streams/${stream}/reset`, { consumer: 'one', from: 'start' }],
      [`streams/${stream}/remove`, {}],
      ['registry/put', { path, value: '{}' }],
      ['registry/delete', { path }],
    ] as const;
    assert.doesNotMatch(await keeper.text('registry'), /closed/);
    for (const [address, body] of requests) assert.equal(await keeper.status(address, body), 403, address);
    for (const line of [
      `stream read ${stream} --until-now`,
      `stream define mine --source ${stream}`,
      `stream append ${stream} 1`,
      `consumer reset ${stream} one --from start`,
      `stream remove ${stream}`,
    ]) {
      assert.match(await type(line, token), /unauthorized.*bytes of a file/, line);
    }
    assert.match(await type('stream ls', token), new RegExp(`${stream} at n0`));
    for (const verb of ['define', 'append', 'read --until-now', 'remove']) {
      assert.doesNotMatch(await type(`stream ${verb} scalebus-files`, token), /unauthorized/, verb);
    }
  });

  it('deletes an upload at Ctrl-C, and shows its progress', async () => {
    const { store } = await hostOf(node).use(filesRef);
    const write = store.write.bind(store);
    for (const token of [undefined, await createToken('writer')]) {
      const terminal = new KeptTerminal();
      store.write = async (input) => {
        if (readField(input, 'offset') !== 0) {
          terminal.abort.abort();
          return { offset: 0 };
        }
        await terminal.clock.runUntil(() => false, 2000);
        return write(input);
      };
      assert.match(await type('file put ./boiler-1.2.bin cut', token, terminal), /sent [\d.]+ of 2.0 MiB \(\d+ %\)/);
      assert.deepEqual(await node.registry.children('/scalebus-files/pending'), []);
      await assert.rejects(node.files.info('cut'), { code: 'not-found' });
    }
    store.write = write;
  });

  it('resumes a download, and keeps no wrong bytes', async () => {
    await node.files.put('resumed', bytes);
    const partial = join(folder, `resumed.${sha256.slice(0, 8)}.partial`);
    writeFileSync(partial, 'wrong');
    assert.match(await type('file get resumed ./ --resume'), /damaged/);
    assert.deepEqual(
      readdirSync(folder).filter((name) => name.startsWith('resumed')),
      [],
    );
    writeFileSync(partial, bytes.subarray(0, 12_345));
    await type('file get resumed ./ --resume');
    assert.equal(hashOf(readFileSync(join(folder, 'resumed'))), sha256);
    await type('file get resumed ./');
    if (process.platform !== 'win32') assert.equal(statSync(join(folder, 'resumed')).mode & 0o777, 0o600);
    assert.match(await type('file put ./none'), /cannot read .*none/);
  });

  it('has its files and signed URLs in a backup, and serves them over HTTPS', async () => {
    await node.files.put('saved', bytes);
    const { ticket } = await node.files.sign('saved');
    await type('backup ./backup');
    const data = join(consoles.folder(), 'data');
    cpSync(join(folder, 'backup', node.name), data, { recursive: true });
    await node.stop();
    const files = { listen: '127.0.0.1:0', tls: { cert: pem('node-a'), key: pem('node-a-key') } };
    const port = Number(node.address.split(':')[1]);
    const restored = createNode({
      name: node.name,
      port,
      seeds: [],
      logger: false,
      registry: true,
      data,
      dataKey,
      files,
    });
    await restored.start();
    try {
      assert.equal(await hashAll(restored.files.get('saved')), sha256);
      const { url = '' } = await restored.files.sign('saved');
      const trust = { ca: pem('cluster-ca'), checkServerIdentity: () => undefined };
      const body = await new Promise<Buffer>((resolve, reject) => {
        get(new URL(`/${ticket}/saved`, url), trust, (response) => resolve(buffer(response))).on('error', reject);
      });
      assert.equal(hashOf(body), sha256);
    } finally {
      await restored.stop();
    }
  });
});
