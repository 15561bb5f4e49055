import assert from 'node:assert/strict';
import { once } from 'node:events';
import { copyFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from 'node:tls';
import { silentLogger } from '../../../src/base/logger.ts';
import { eventually, rootFolder } from '../process-fixture.ts';
import { Consoles } from './console-fixture.ts';

const fixture = (name: string): string => join(rootFolder, 'test/fixtures/tls', `${name}.pem`);

async function nameAt(url: string): Promise<unknown> {
  const socket = connect({ host: '127.0.0.1', port: Number(new URL(url).port), rejectUnauthorized: false });
  await once(socket, 'secureConnect');
  const { subject } = socket.getPeerCertificate();
  socket.destroy();
  return subject.CN;
}

describe('certificates in files', function certificates() {
  this.timeout(60_000);
  const consoles = new Consoles();
  afterEach(() => consoles.stop());

  it('are renewed for HTTPS and for links, and a broken file changes nothing', async () => {
    const folder = consoles.folder();
    const tls = { cert: join(folder, 'cert.pem'), key: join(folder, 'key.pem') };
    const install = (name: string): void => {
      copyFileSync(fixture(name), tls.cert);
      copyFileSync(fixture(`${name}-key`), tls.key);
    };
    install('node-b');
    const errors: string[] = [];
    const logger = { ...silentLogger, error: (text: string) => void errors.push(text) };
    const ca = fixture('cluster-ca');
    const { node, client } = await consoles.start({ name: 'node-a', tls: { ...tls, ca }, logger }, { tls });
    const names = async (): Promise<string> => [await nameAt(client.url), await nameAt(`tls://${node.address}`)].join();
    writeFileSync(tls.cert, '-----BEGIN CERTIFICATE-----\nhalf');
    await eventually(
      'both report the file',
      () => errors.filter((text) => text.includes('cannot be used')).length === 2,
    );
    assert.equal(await names(), 'node-b,node-b');
    install('node-a');
    await eventually('both show the new certificate', async () => (await names()) === 'node-a,node-a');
    await consoles.start({ name: 'node-b', tls: { cert: fixture('node-b'), key: fixture('node-b-key'), ca } });
    await eventually('the nodes link', () => node.bus.links().some(({ linked }) => linked));
  });

  it('fail the startup if a file is missing', async () => {
    const missing = join(consoles.folder(), 'missing.pem');
    await assert.rejects(consoles.start({ tls: { cert: missing, key: missing, ca: missing } }), /missing\.pem/);
  });
});
